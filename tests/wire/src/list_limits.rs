//! Frame-sized replies with minimal entries. The list limit must bound the memory needed to parse them.

use crate::memory::{peak_allocation, text_memory_limit};
use bytes::Bytes;
use cursus_wire::reply::*;
use cursus_wire::{MAX_BODY, Reply};

/// Builds a reply with `count` copies of `entry` between `start` and `end`.
fn listing(start: &str, entry: &str, count: usize, end: &str) -> Bytes {
    Bytes::from(format!("{start}{}{end}", entry.repeat(count)))
}

/// Checks the memory use for lists of several lengths, and returns the error for one that fills a frame.
fn read_full<R: Reply>(start: &str, entry: &str, end: &str) -> Option<String> {
    let mut problem = None;
    let most_in_a_frame = (MAX_BODY - start.len() - end.len()) / entry.len();
    for count in [MOST_ENTRIES.min(most_in_a_frame), most_in_a_frame] {
        let body = listing(start, entry, count, end);
        let most = peak_allocation(|| problem = R::parse(&body).err().map(|error| error.to_string()));
        let fair = text_memory_limit(body.len());
        assert!(
            most <= fair,
            "{count} of {entry:?} after {start:?} took {most} bytes, for {}: {problem:?}",
            body.len()
        );
    }
    problem
}

#[test]
fn a_frame_full_of_entries_is_rejected_by_the_entry_limit() {
    let group = r#"{"status":"OK","group_name":"g","topic_name":"t","state":"","generation":1,"member_count":1,"partition_count":1,"members":["#;
    let member = format!(r#"{group}{{"member_id":"m","assignments":["#);
    let bounds = "P0:earliest=0:latest=0:leo=0:hwm=0,";
    for (field, problem) in [
        ("leaders", read_full::<Metadata>("OK topic=t partitions=16000000 leaders=", ",", " epochs=")),
        ("epochs", read_full::<Metadata>("OK topic=t partitions=1 leaders=a:1 epochs=", "1,", "1")),
        ("offsets", read_full::<Offsets>("OK topic=t partitions=1 offsets=", bounds, "")),
        ("assignments", read_full::<Assignment>("OK generation=1 member=m assignments=[", "1 ", "]")),
        ("topics", read_full::<Topics>("OK count=1 topics=", "a,", "")),
        ("groups", read_full::<Groups>("OK count=1 groups=", "a,", "")),
        ("enabled", read_full::<Negotiated>("OK protocol_version=1 enabled=", "a,", " unsupported=")),
        ("a list", read_full::<GroupStatus>(group, r#"{"member_id":""},"#, r#"{"member_id":""}]}"#)),
        ("a list", read_full::<GroupStatus>(&member, "1,", "1]}]}")),
    ] {
        let problem = problem.unwrap_or_else(|| panic!("{field}: the list was accepted"));
        assert!(problem.contains(field) && problem.contains("has more than 100000 entries"), "{problem}");
    }
}

#[test]
fn frame_full_of_commas_is_rejected_as_metadata() {
    let commas = MAX_BODY - 100;
    let body = listing(&format!("OK topic=t partitions={} leaders=", commas + 1), ",", commas, " epochs=");
    let mut problem = String::new();
    let most = peak_allocation(|| problem = Metadata::parse(&body).expect_err("no topic is so large").to_string());
    assert!(most <= text_memory_limit(body.len()), "{most} bytes for {}: {problem}", body.len());
    assert!(problem.ends_with("leaders= has more than 100000 entries"), "{problem}");
}

#[test]
fn many_short_lists_have_the_same_memory_bound() {
    let group = r#"{"status":"OK","group_name":"g","topic_name":"t","state":"","generation":1,"member_count":1,"partition_count":1,"members":["#;
    let member = r#"{"member_id":"","assignments":[1]},"#;
    read_full::<GroupStatus>(group, member, r#"{"member_id":""}]}"#);
    let full_member = format!(r#"{{"member_id":"","assignments":[{}1]}},"#, "1,".repeat(MOST_ENTRIES - 1));
    assert_eq!(read_full::<GroupStatus>(group, &full_member, r#"{"member_id":""}]}"#), None);
}

#[test]
fn a_frame_full_of_text_allocates_a_few_times_its_length() {
    read_full::<Done>("ERROR: code ", "a=1 ", "");
    read_full::<Done>("ERROR: code reason=\"", "\\n", "\"");
    read_full::<Published>(r#"{"status":"OK","producer_id":""#, "\\n", r#""}"#);
}

#[test]
fn list_at_the_limit_is_accepted() {
    let leaders = format!("OK topic=t partitions={MOST_ENTRIES} leaders=");
    let metadata = Metadata::parse(&listing(&leaders, "a:1,", MOST_ENTRIES - 1, "a:1 epochs=")).expect("it is allowed");
    assert_eq!(metadata.leaders.len(), MOST_ENTRIES);
    let one_more = format!("OK topic=t partitions={} leaders=", MOST_ENTRIES + 1);
    let error = Metadata::parse(&listing(&one_more, "a:1,", MOST_ENTRIES, "a:1 epochs=")).expect_err("one too many");
    assert!(error.to_string().ends_with("is malformed: leaders= has more than 100000 entries"), "{error}");
}
