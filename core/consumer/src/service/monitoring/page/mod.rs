//! The status page. Its style and script are inline, so that it works under any path prefix.

use aws_lc_rs::digest::{SHA256, digest};
use base64::{Engine, engine::general_purpose::STANDARD};
use hyper::header::HeaderValue;

pub(super) struct Page {
    pub(super) html: String,
    /// Allows only the page's own style and script, and its requests to the same origin.
    pub(super) security_policy: HeaderValue,
}

impl Page {
    pub(super) fn new() -> Self {
        let style = include_str!("status.css");
        let script = include_str!("status.js");
        let html = include_str!("status.html")
            .replace("<!-- style -->", &format!("<style>{style}</style>"))
            .replace("<!-- script -->", &format!("<script type=\"module\">{script}</script>"));
        let policy = format!(
            "default-src 'none'; style-src '{}'; script-src '{}'; connect-src 'self'; img-src data:; base-uri 'none'; \
             form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
            hash(style),
            hash(script)
        );
        Self { html, security_policy: policy.try_into().expect("the policy is printable ASCII") }
    }
}

fn hash(source: &str) -> String {
    // A browser normalises line ends before it hashes, and a checkout on Windows may have changed them.
    let source = source.replace("\r\n", "\n");
    format!("sha256-{}", STANDARD.encode(digest(&SHA256, source.as_bytes())))
}
