use std::sync::Arc;
use std::time::Duration;

use cursus_net::Randomness;

/// Capped exponential backoff. Jitter scales each delay to 50-100%, so that clients do not retry in lockstep.
pub(crate) struct Backoff {
    first: Duration,
    longest: Duration,
    attempt: u32,
    random: Arc<dyn Randomness>,
}

impl Backoff {
    pub(crate) fn new(first: Duration, longest: Duration, random: Arc<dyn Randomness>) -> Self {
        Self { first, longest, attempt: 0, random }
    }

    pub(crate) fn next(&mut self) -> Duration {
        self.attempt = self.attempt.saturating_add(1);
        delay(self.first, self.longest, self.attempt - 1, &*self.random)
    }

    pub(crate) fn reset(&mut self) {
        self.attempt = 0;
    }
}

/// Returns the jittered delay before a retry. `attempt` is the number of retries so far, starting at 0.
pub(crate) fn delay(first: Duration, longest: Duration, attempt: u32, random: &dyn Randomness) -> Duration {
    let half = first.saturating_mul(1 << attempt.min(20)).min(longest) / 2;
    half + Duration::from_micros(random.below(half.as_micros() as u64 + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_the_limit_and_resets() {
        let random = Arc::new(cursus_net::SplitMix::seeded(1));
        let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2), random);
        for attempt in 0..40 {
            let whole = Duration::from_millis(50 << attempt.min(10)).min(Duration::from_secs(2));
            let pause = backoff.next();
            assert!(pause >= whole / 2 && pause <= whole, "attempt {attempt}: {pause:?}");
        }
        backoff.reset();
        assert!(backoff.next() <= Duration::from_millis(50));
    }
}
