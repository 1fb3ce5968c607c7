//! The seed corpus: recorded broker traffic and typical application input.

use cursus_consumer::settings::SETTINGS;
use cursus_consumer::{Record, TopicPartition};
use cursus_wire::Topic;
use serde::Deserialize;

#[derive(Deserialize)]
struct Exchange {
    request: Option<String>,
    request_frame: Option<String>,
    response: Option<String>,
    response_text: Option<String>,
    #[serde(default)]
    frames: Vec<(f64, String)>,
}

fn hex(text: &str) -> Vec<u8> {
    (0..text.len() / 2).map(|i| u8::from_str_radix(&text[2 * i..2 * i + 2], 16).expect("hex")).collect()
}

/// The default settings, as lines and as C strings, and a packed record.
fn given() -> [Vec<u8>; 3] {
    let settings = SETTINGS.iter().filter(|setting| !setting.name.contains("token"));
    let lines: Vec<_> =
        settings.map(|setting| format!("{}={}", setting.name, setting.default.unwrap_or("1"))).collect();
    let topic = Topic::new("t").expect("a name");
    let record = Record::new(TopicPartition::new(topic, 1), 2, b"key", b"value").expect("a record");
    [lines.join("\n").into_bytes(), lines.join("\0").replace('=', "\0").into_bytes(), record.pack()]
}

/// Every request and response in `tests/golden`, and typical application input.
pub fn recorded() -> Vec<Vec<u8>> {
    let files = [
        include_str!("../../golden/standalone.jsonl"),
        include_str!("../../golden/cluster.jsonl"),
        include_str!("../../golden/transactions.jsonl"),
    ];
    let exchanges = files.iter().flat_map(|file| file.lines()).map(|line| serde_json::from_str(line).expect(line));
    let mut all: Vec<_> = exchanges
        .flat_map(|exchange: Exchange| {
            let texts = [exchange.request, exchange.response_text].into_iter().flatten().map(String::into_bytes);
            let frames = exchange.frames.into_iter().map(|(_, frame)| frame);
            let bodies =
                [exchange.request_frame, exchange.response].into_iter().flatten().chain(frames).map(|text| hex(&text));
            texts.chain(bodies).collect::<Vec<_>>()
        })
        .chain(given())
        .chain([crate::settings::ACCEPTS_TOKEN.as_bytes().to_vec()])
        .chain(crate::binary::seeds())
        .collect();
    all.sort();
    all.dedup();
    all
}
