//! Certificates, keys and tokens as editors and shells save them.

use std::fs;

use cursus_consumer::Settings;
use cursus_embedded::{Certificate, Clients};

use crate::common::*;

#[tokio::test]
async fn byte_order_marks_line_ends_and_indentation_lose_no_certificate() {
    let (cluster, folder) = (cluster_with(1, 1, 0).await, tempfile::tempdir().unwrap());
    cluster.use_tls(folder.path(), Certificate::Valid, Clients::Known).unwrap();
    cluster.set_user("alice", "hunter2", ["*"]).unwrap();
    let [ca, certificate, key] =
        ["ca.pem", "client.pem", "client.key"].map(|name| fs::read_to_string(folder.path().join(name)).unwrap());
    let variants: [fn(&str) -> String; 4] = [
        |text| format!("\u{feff}{}", text.replace('\n', "\r\n")),
        |text| format!("\u{feff}{}", text.trim_end()),
        |text| format!("  {}", text.replace('\n', " \n  ")),
        |text| text.replace('\n', "\r"),
    ];
    for save in variants {
        for bundle in [save(&ca) + &save(&certificate), save(&certificate) + &save(&ca)] {
            let mut given = vec![("tls", true.into()), ("principal", "alice".into())];
            for (name, text) in [
                ("tls_ca_file", bundle),
                ("tls_cert_file", save(&certificate)),
                ("tls_key_file", save(&key)),
                ("auth_token_file", save("hunter2\n")),
            ] {
                fs::write(folder.path().join(name), text).unwrap();
                given.push((name, format!("{}\n", folder.path().join(name).display()).into()));
            }
            let consumer = consumer_with(&cluster, &given);
            started(&consumer).await;
            closed(&consumer).await;
        }
    }
    cluster.stop().await;
}

#[test]
fn a_utf16_file_is_rejected_with_its_encoding() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, b"\xff\xfea\0").unwrap();
    let settings =
        Settings::builder().brokers("localhost:1").topic("t").principal("p").auth_token_file(file.path().to_str());
    assert!(settings.build().unwrap_err().message().contains("UTF-16: save it as UTF-8"));
}
