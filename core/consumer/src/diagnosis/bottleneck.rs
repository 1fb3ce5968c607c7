//! The causes that the diagnosis can name.

/// The manual's page on incidents describes each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Bottleneck {
    Waiting,
    Stuck,
    Paused,
    Fetching,
    Cpu,
    EventLoop,
    RateLimit,
    Concurrency,
    Retries,
    Ordering,
    Outputs,
    Application,
    Unknown,
}

impl Bottleneck {
    pub(crate) const ALL: [Self; 13] = [
        Self::Waiting,
        Self::Stuck,
        Self::Paused,
        Self::Fetching,
        Self::Cpu,
        Self::EventLoop,
        Self::RateLimit,
        Self::Concurrency,
        Self::Retries,
        Self::Ordering,
        Self::Outputs,
        Self::Application,
        Self::Unknown,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Stuck => "stuck",
            Self::Paused => "paused",
            Self::Fetching => "fetching",
            Self::Cpu => "cpu",
            Self::EventLoop => "event_loop",
            Self::RateLimit => "rate_limit",
            Self::Concurrency => "concurrency",
            Self::Retries => "retries",
            Self::Ordering => "ordering",
            Self::Outputs => "outputs",
            Self::Application => "application",
            Self::Unknown => "unknown",
        }
    }
}
