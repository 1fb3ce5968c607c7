//! JSON values that vary, and so compress, as an application's do.

use cursus_consumer::net::{Randomness as _, SplitMix};

const STATUSES: [&str; 5] = ["new", "paid", "packed", "shipped", "refunded"];
const WORDS: [&str; 16] = [
    "leave", "parcel", "at", "the", "door", "call", "before", "delivery", "gift", "wrap", "fragile", "second", "floor",
    "weekday", "evening", "only",
];

/// Returns an order of exactly `size` bytes. Below 100 bytes, it may be cut off and so be invalid JSON.
pub(crate) fn order(random: &SplitMix, size: usize) -> Vec<u8> {
    let pick = |choices: &[&'static str]| choices[random.below(choices.len() as u64) as usize];
    let (id, customer, cents) = (random.below(1 << 48), random.below(100_000), random.below(100_000));
    let (status, total) = (pick(&STATUSES), cents as f64 / 100.0);
    let mut text = format!(r#"{{"id":"{id:012x}","customer":{customer},"status":"{status}","total":{total},"note":""#);
    while text.len() < size {
        text.push_str(pick(&WORDS));
        text.push(' ');
    }
    text.truncate(size.saturating_sub(2));
    text.push_str("\"}");
    text.truncate(size);
    text.into_bytes()
}
