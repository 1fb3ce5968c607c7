//! Replaces what differs between two runs of one broker: ids, the port, times, and the order of unsorted lists.

use serde_json::Value;

/// The time of something that has not happened yet, which is the same in every run.
const NEVER: &str = "0001-01-01T00:00:00Z";

/// The placeholders of one run.
pub(crate) struct Placeholders {
    port: u16,
    /// Pairs of a placeholder and the id that the broker chose for it.
    ids: Vec<(String, String)>,
    topic_count: usize,
}

impl Placeholders {
    pub(crate) fn new(port: u16) -> Self {
        Self { port, ids: Vec::new(), topic_count: 0 }
    }

    /// Puts the broker's ids into a request.
    pub(crate) fn fill(&self, request: &str) -> String {
        self.ids.iter().fold(request.to_owned(), |line, (placeholder, id)| line.replace(placeholder, id))
    }

    /// Puts placeholders into the reply to a request.
    pub(crate) fn hide(&mut self, request: &str, reply: &str) -> String {
        self.learn_member(request, reply);
        self.learn_producer(request, reply);
        self.learn_topic(reply);
        let mut line = reply.to_owned();
        for (placeholder, id) in &self.ids {
            line = line.replace(id, placeholder);
        }
        for prefix in ["localhost:", "port="] {
            line = line.replace(&format!("{prefix}{}", self.port), &format!("{prefix}PORT"));
        }

        if request.starts_with("GROUP_STATUS") && line.starts_with('{') {
            return group_status(&line);
        }
        if request.starts_with("LIST") && line.starts_with("OK count=") {
            return sorted_names(&line);
        }
        line
    }

    /// Names a new member `PREFIX-ID`, so each join of a script needs its own prefix.
    fn learn_member(&mut self, request: &str, reply: &str) {
        if request.starts_with("JOIN_GROUP")
            && reply.starts_with("OK generation=")
            && let (Some(prefix), Some(id)) = (field(request, "member"), field(reply, "member"))
            && id.strip_prefix(prefix).is_some_and(|suffix| suffix.starts_with('-'))
        {
            self.ids.push((format!("{prefix}-ID"), id.to_owned()));
        }
    }

    /// Names the producer of a transactional id `ID-PRODUCER`.
    fn learn_producer(&mut self, request: &str, reply: &str) {
        if request.starts_with("INIT_PRODUCER_ID")
            && let (Some(name), Some(id)) = (field(reply, "transactional_id"), field(reply, "producerId"))
        {
            let placeholder = format!("{name}-PRODUCER");
            if self.ids.iter().all(|(known, _)| *known != placeholder) {
                self.ids.push((placeholder, id.to_owned()));
            }
        }
    }

    /// Numbers the ids of topics in the order of their appearance, so that the replies show when one changes.
    fn learn_topic(&mut self, reply: &str) {
        let Some((_, rest)) = reply.split_once("instance_id") else { return };
        let id = rest.trim_start_matches(['=', '"', ':']).split([' ', '"']).next().unwrap_or_default();
        let is_valid = id.len() == 26 && id.bytes().all(|byte| matches!(byte, b'A'..=b'Z' | b'2'..=b'7'));
        if is_valid && self.ids.iter().all(|(_, known)| known != id) {
            self.topic_count += 1;
            self.ids.push((format!("INSTANCE-{}", self.topic_count), id.to_owned()));
        }
    }
}

fn field<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.split(' ').find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
}

fn group_status(line: &str) -> String {
    let mut status: Value = serde_json::from_str(line).expect("valid JSON");
    hide_time(&mut status, "last_rebalance");
    if let Some(members) = status.get_mut("members").and_then(Value::as_array_mut) {
        members.sort_by_key(|member| member["member_id"].to_string());
        for member in members {
            hide_time(member, "last_heartbeat");
        }
    }
    status.to_string()
}

fn hide_time(object: &mut Value, name: &str) {
    if let Some(time) = object.get_mut(name).filter(|time| time.is_string() && **time != NEVER) {
        *time = "TIME".into();
    }
}

/// Sorts the names that end the reply to LIST or LIST_GROUPS.
fn sorted_names(line: &str) -> String {
    let (head, names) = line.rsplit_once('=').expect("a list of names");
    let mut names = Vec::from_iter(names.split(','));
    names.sort_unstable();
    format!("{head}={}", names.join(","))
}
