//! Random commands with edge-case arguments.

use cursus_net::{Randomness, SplitMix};
use cursus_wire::binary::request::Arguments;

use crate::client::{Client, numbered, with_topic};

const COMMANDS: [&str; 24] = [
    "AUTH",
    "BATCH_COMMIT",
    "COMMIT_OFFSET",
    "CONSUME",
    "CREATE",
    "DELETE",
    "DESCRIBE",
    "FETCH_OFFSET",
    "FIND_COORDINATOR",
    "GROUP_STATUS",
    "HEARTBEAT",
    "JOIN_GROUP",
    "LEAVE_GROUP",
    "LIST",
    "LIST_CLUSTER",
    "LIST_GROUPS",
    "LIST_OFFSETS",
    "METADATA",
    "NEGOTIATE",
    "PROTOCOL_INFO",
    "PUBLISH",
    "REGISTER_GROUP",
    "SYNC_GROUP",
    "CLUSTER_STATUS",
];
const KEYS: [&str; 17] = [
    "offsets",
    "topic",
    "topic",
    "partition",
    "group",
    "member",
    "generation",
    "offset",
    "batch",
    "isolation",
    "partitions",
    "version",
    "features",
    "producerId",
    "acks",
    "key",
    "message",
];
const VALUES: [&str; 24] = [
    "t",
    "t",
    "t",
    "*",
    "?*",
    "g",
    "m",
    "0",
    "1",
    "2",
    "-1",
    "+1",
    "4294967295",
    "4294967296",
    "18446744073709551615",
    "-9223372036854775808",
    "99999999999999999999",
    "",
    "\u{0}",
    "=",
    "ž\u{2028}",
    "\"",
    "read_uncommitted",
    "P0:1,P1:2",
];

/// Returns 5,000 command lines, which may repeat a key.
pub(crate) fn lines(seed: u64) -> Vec<String> {
    let random = SplitMix::seeded(seed);
    let pick = |words: &[&'static str]| words[random.below(words.len() as u64) as usize];
    let mut lines = Vec::new();
    for _ in 0..5_000 {
        let mut line = pick(&COMMANDS).to_owned();
        for _ in 0..2 * random.below(5) {
            line.push_str(&format!(" {}={}", pick(&KEYS), pick(&VALUES)));
        }
        line.push_str(pick(&["", "", " P0:1", " P0:1,P1:9", " P99999999999:1", " :", "\t"]));
        lines.push(line);
    }
    lines
}

#[tokio::test(start_paused = true)]
async fn random_commands_always_get_a_reply() {
    for brokers in [1, 2] {
        let cluster = with_topic(brokers, 2).await;
        cluster.produce("t", 0, numbered(3)).unwrap();
        let mut sent = 0;
        for line in lines(brokers as u64) {
            // Wire v2 cannot encode the commands of v1 or a repeated key, and does not answer `acks=0`.
            let is_valid = Arguments::from_line(&line).is_ok_and(|(_, arguments)| arguments.encode().is_ok());
            if is_valid && !line.contains("acks=0") {
                // Use a new connection, because some reads get two errors.
                let mut client = Client::connect(&cluster, 0).await;
                assert!(!client.send(&line).await.is_closed().await, "{line:?} closed the connection");
                sent += 1;
            }
        }
        assert!(sent > 2_000, "{sent}");
    }
}
