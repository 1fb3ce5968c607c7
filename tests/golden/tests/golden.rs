//! Checks the embedded cluster against the recorded replies of a real Wire v2 broker.

use std::collections::BTreeSet;

use cursus_golden::{Script, play_on_embedded};
use cursus_wire::Command;

#[tokio::test]
async fn the_embedded_cluster_answers_as_the_broker_did() {
    let mut differences = Vec::new();
    for script in Script::all() {
        let embedded = play_on_embedded(&script).await;
        differences.extend(script.differences(&script.recorded(), &embedded));
    }
    assert!(differences.is_empty(), "{} replies differ:\n{}", differences.len(), differences.join("\n"));
}

#[test]
fn the_scripts_send_every_command_of_the_client() {
    let scripts = Script::all();
    let requests = scripts.iter().flat_map(Script::requests);
    let sent = BTreeSet::from_iter(requests.filter_map(|request| request.split(' ').next()));
    let unsent = BTreeSet::from_iter(Command::NAMES.iter().copied().filter(|name| !sent.contains(name)));

    // Wire v2 negotiates with a frame of its own, and has no subscription groups.
    assert_eq!(unsent, ["NEGOTIATE", "PROTOCOL_INFO", "SUBSCRIBE", "UNSUBSCRIBE"].into());
}
