//! A script's file: its requests and directives, and the recorded replies.

use std::fs;
use std::path::{Path, PathBuf};

/// The replies to each step of a script, with one line for each frame.
pub type Replies = Vec<Vec<String>>;

/// A script, which expects a new standalone broker.
#[derive(Debug, Clone)]
pub struct Script {
    path: PathBuf,
    pub(crate) steps: Vec<Step>,
}

#[derive(Debug, Clone)]
pub(crate) struct Step {
    line_number: usize,
    /// The step's own line, after the comments and empty lines that precede it.
    source: String,
    pub(crate) action: Action,
    /// The real broker's replies.
    recorded: Vec<String>,
    /// The embedded cluster's replies, if they are known to differ.
    exception: Vec<String>,
}

#[derive(Debug, Clone)]
pub(crate) enum Action {
    Request(String),
    /// A line of the real broker's configuration.
    Setting(String),
    /// Turns on authentication before the first request, and adds a principal.
    User {
        principal: String,
        token: String,
        permissions: String,
    },
    Reconnect,
    /// Retention deletes the records of partition 0 that are below an offset.
    Deleted {
        topic: String,
        earliest: u64,
    },
    /// Compaction leaves this many readable records in partition 0.
    Compacted {
        topic: String,
        records: usize,
    },
}

impl Action {
    fn directive(text: &str) -> Option<Self> {
        Some(match Vec::from_iter(text.split(' '))[..] {
            ["setting", ref words @ ..] => Self::Setting(words.join(" ")),
            ["user", principal, token, permissions] => {
                Self::User { principal: principal.into(), token: token.into(), permissions: permissions.into() }
            }
            ["reconnect"] => Self::Reconnect,
            ["deleted", topic, earliest] => Self::Deleted { topic: topic.into(), earliest: earliest.parse().ok()? },
            ["compacted", topic, records] => Self::Compacted { topic: topic.into(), records: records.parse().ok()? },
            _ => return None,
        })
    }
}

impl Script {
    /// Reads every script.
    ///
    /// # Panics
    ///
    /// There is none, or one has an invalid line.
    pub fn all() -> Vec<Self> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("wire2");
        let entries = fs::read_dir(&folder).expect("the folder of scripts");
        let mut paths = Vec::from_iter(entries.map(|entry| entry.expect("a script").path()));
        paths.retain(|path| path.extension().is_some_and(|extension| extension == "txt"));
        paths.sort();
        assert!(!paths.is_empty(), "{} has no script", folder.display());
        paths.into_iter().map(Self::read).collect()
    }

    fn read(path: PathBuf) -> Self {
        let text = fs::read_to_string(&path).expect("a readable script");
        let mut steps: Vec<Step> = Vec::new();
        let mut source = String::new();
        for (line_number, line) in (1..).zip(text.lines()) {
            let place = || format!("{}:{line_number}", path.display());
            let (mark, rest) = line.split_once(' ').unwrap_or((line, ""));
            if let ("<" | "~", Some(step)) = (mark, steps.last_mut()) {
                let replies = if mark == "<" { &mut step.recorded } else { &mut step.exception };
                replies.push(rest.to_owned());
                continue;
            }

            source.extend([line, "\n"]);
            let action = match mark {
                "" | "#" => continue,
                ">" => Action::Request(rest.to_owned()),
                "!" => Action::directive(rest).unwrap_or_else(|| panic!("{}: unknown directive", place())),
                _ => panic!("{}: a line starts with #, !, >, < or ~, and a space", place()),
            };
            let source = std::mem::take(&mut source);
            steps.push(Step { line_number, source, action, recorded: Vec::new(), exception: Vec::new() });
        }
        assert!(source.is_empty(), "{} ends with a comment or an empty line", path.display());
        Self { path, steps }
    }

    /// Returns the requests, in order.
    pub fn requests(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().filter_map(|step| match &step.action {
            Action::Request(request) => Some(request.as_str()),
            _ => None,
        })
    }

    /// Returns the lines that the script needs in a real broker's configuration file.
    pub fn broker_settings(&self) -> Vec<String> {
        let mut settings = vec!["consumer_cooperative_enabled: true".to_owned()];
        let mut users = Vec::new();
        for step in &self.steps {
            match &step.action {
                Action::Setting(line) => settings.push(line.clone()),
                Action::User { principal, token, permissions } => {
                    users.push(format!("{{principal: {principal}, token: {token}, permissions: [{permissions}]}}"));
                }
                _ => {}
            }
        }
        if !users.is_empty() {
            settings.push("enable_sasl: true".to_owned());
            settings.push(format!("sasl_users: [{}]", users.join(", ")));
        }
        settings
    }

    /// Returns the real broker's replies, as the file has them.
    pub fn recorded(&self) -> Replies {
        self.steps.iter().map(|step| step.recorded.clone()).collect()
    }

    /// Writes a real broker's replies to the file, in place of the recorded ones.
    ///
    /// # Panics
    ///
    /// The file is not writable.
    pub fn record(&self, real: &Replies) {
        let mut text = String::new();
        for (step, replies) in self.steps.iter().zip(real) {
            text.push_str(&step.source);
            text.extend(replies.iter().map(|reply| format!("< {reply}\n")));
            text.extend(step.exception.iter().map(|reply| format!("~ {reply}\n")));
        }
        fs::write(&self.path, text).expect("a writable script");
    }

    /// Describes each step at which the embedded cluster differs from the real broker, or from the step's exception.
    pub fn differences(&self, real: &Replies, embedded: &Replies) -> Vec<String> {
        let mut differences = Vec::new();
        for ((step, real), embedded) in self.steps.iter().zip(real).zip(embedded) {
            let place = format!("{}:{}", self.path.display(), step.line_number);
            let request = step.source.lines().last().unwrap_or_default();
            let expected = if step.exception.is_empty() { real } else { &step.exception };
            if embedded != expected {
                let [expected, embedded] = [expected, embedded].map(|replies| replies.join("\n            "));
                differences.push(format!("{place}\n  {request}\n  expected: {expected}\n  embedded: {embedded}"));
            } else if !step.exception.is_empty() && embedded == real {
                differences.push(format!("{place}\n  {request}\n  the replies agree now, so remove the lines with ~"));
            }
        }
        differences
    }
}
