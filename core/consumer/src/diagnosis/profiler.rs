//! Asks the binding where the application's calls are, and counts the answers.
//!
//! A binding answers on a thread of its own, because it may have to wait for a lock such as the GIL. It may never answer,
//! so nothing here waits for it.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Arc, OnceLock};

use cursus_net::Randomness;
use tokio::time::{Duration, Instant, sleep_until};

use crate::logging::QuietMutex;
use crate::place::{Place, Wait};

/// The mean time between two requests. It varies at random, so that it cannot fall in step with the calls.
const MEAN_INTERVAL: Duration = Duration::from_millis(200);

/// A later answer shows where a thread released the GIL, and not where it was when it was asked.
const MAX_ANSWER_TIME: Duration = Duration::from_millis(500);

/// The shares come from the answers of this period.
const PERIOD: Duration = Duration::from_secs(10);

/// Places are shown only while there is an answer of at most this age.
const FRESH: Duration = Duration::from_secs(3);

/// Fewer answers give no shares.
const MIN_ANSWERS: usize = 8;

/// From this share of the time on, one kind of wait is the cause, at however many places it occurs.
const DOMINANT: f64 = 0.5;

const LISTED_PLACES: usize = 3;

/// A new answer shares its place with an equal one among this many of the last.
const COMPARED_ANSWERS: usize = 64;

/// Whose place an answer gives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// The running call of the worker with this id.
    Call(u64),
    /// The poll loop or, during a run, the thread of the event loop.
    Loop,
}

struct Answer {
    time: Instant,
    subject: Subject,
    /// `None` if the subject was outside the application's code.
    place: Option<Arc<Place>>,
}

type Answers = Arc<QuietMutex<VecDeque<Answer>>>;

/// The calls whose places a request asks for.
#[derive(Debug, Clone)]
pub(super) struct Question {
    pub(super) stuck_workers: Vec<u64>,
    pub(super) includes_calls: bool,
}

/// Asks a binding where the application's code is now. [`Subject::Loop`] always needs an answer, if there is a loop.
#[derive(Clone)]
pub struct PlaceRequest {
    question: Question,
    asked_at: Instant,
    answers: Answers,
}

impl PlaceRequest {
    /// The workers whose calls are stuck. Each needs an answer.
    pub fn stuck_workers(&self) -> &[u64] {
        &self.question.stuck_workers
    }

    /// Whether the other running calls need answers too. Of many calls, a random selection suffices.
    pub fn includes_calls(&self) -> bool {
        self.question.includes_calls
    }

    /// Whether it is too late for an answer.
    pub fn has_expired(&self) -> bool {
        self.asked_at.elapsed() > MAX_ANSWER_TIME
    }

    /// Gives a subject's place, or `None` if it is outside the application's code. Does nothing after the request's expiry.
    pub fn answer(&self, subject: Subject, place: Option<Place>) {
        if self.has_expired() {
            return;
        }
        let mut answers = self.answers.lock();
        let place = place.map(|place| shared_place(&answers, place));
        answers.push_back(Answer { time: self.asked_at, subject, place });
    }
}

impl fmt::Debug for PlaceRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.question.fmt(f)
    }
}

/// Most answers repeat a place, whose stack can have several kilobytes.
fn shared_place(answers: &VecDeque<Answer>, place: Place) -> Arc<Place> {
    let mut recent = answers.iter().rev().take(COMPARED_ANSWERS).filter_map(|answer| answer.place.as_ref());
    match recent.find(|known| known.location == place.location && known.callers == place.callers) {
        Some(known) => Arc::clone(known),
        None => Arc::new(place),
    }
}

/// A place, and the share of the time that was spent there.
#[derive(Debug, Clone)]
pub(crate) struct PlaceShare {
    pub(crate) place: Arc<Place>,
    pub(crate) share: f64,
    /// The share of all places with the same kind of wait, if that wait is dominant.
    pub(super) wait_share: Option<f64>,
}

/// The main places: those of a dominant wait, and then the others, each with the greatest share first.
#[derive(Debug, Clone, Default)]
pub(super) struct Profile {
    pub(super) of_calls: Vec<PlaceShare>,
    pub(super) of_loop: Vec<PlaceShare>,
    /// Where the loop was last seen.
    pub(super) loop_place: Option<Arc<Place>>,
}

#[derive(Default)]
pub(crate) struct Profiler {
    ask: OnceLock<Box<dyn Fn(PlaceRequest) + Send + Sync>>,
    answers: Answers,
}

impl Profiler {
    pub(crate) fn connect(&self, ask: Box<dyn Fn(PlaceRequest) + Send + Sync>) {
        let _ = self.ask.set(ask);
    }

    /// Sends requests at random times before `end`. Does nothing without a question, or unless the binding can see into calls.
    pub(super) async fn ask_until(&self, end: Instant, question: Option<&Question>, randomness: &dyn Randomness) {
        let Some((ask, question)) = self.ask.get().zip(question) else { return };
        // One request falls at a random time in each interval.
        let mut start = Instant::now();
        while start < end {
            let delay = Duration::from_micros(randomness.below(MEAN_INTERVAL.as_micros() as u64));
            sleep_until(end.min(start + delay)).await;
            let answers = Arc::clone(&self.answers);
            ask(PlaceRequest { question: question.clone(), asked_at: Instant::now(), answers });
            start += MEAN_INTERVAL;
        }
    }

    /// Forgets the old answers, and counts the others.
    pub(super) fn profile(&self, now: Instant) -> Profile {
        let loop_place = self.latest_place(Subject::Loop, now);
        let mut answers = self.answers.lock();
        answers.retain(|answer| now - answer.time <= PERIOD);
        let (of_loop, of_calls): (Vec<_>, Vec<_>) = answers.iter().partition(|answer| answer.subject == Subject::Loop);
        Profile { of_calls: main_places(&of_calls, now), of_loop: main_places(&of_loop, now), loop_place }
    }

    pub(super) fn latest_place(&self, subject: Subject, now: Instant) -> Option<Arc<Place>> {
        let answers = self.answers.lock();
        let latest = answers.iter().rev().find(|answer| answer.subject == subject)?;
        let age = now - latest.time;
        if age > FRESH {
            return None;
        }
        latest.place.clone()
    }
}

fn main_places(answers: &[&Answer], now: Instant) -> Vec<PlaceShare> {
    let is_fresh = answers.last().is_some_and(|answer| now - answer.time <= FRESH);
    if !is_fresh || answers.len() < MIN_ANSWERS {
        return Vec::new();
    }

    let mut shares = BTreeMap::new();
    for place in answers.iter().filter_map(|answer| answer.place.as_ref()) {
        let entry = shares.entry((&place.location, &place.callers));
        let counted = entry.or_insert_with(|| PlaceShare { place: Arc::clone(place), share: 0.0, wait_share: None });
        counted.share += 1.0 / answers.len() as f64;
    }
    let mut places: Vec<_> = shares.into_values().collect();
    for wait in [Wait::Queue, Wait::Retry] {
        let is_alike = |counted: &PlaceShare| counted.place.wait == Some(wait);
        let sum = places.iter().filter(|counted| is_alike(counted)).map(|counted| counted.share).sum();
        for counted in places.iter_mut().filter(|counted| sum >= DOMINANT && is_alike(counted)) {
            counted.wait_share = Some(sum);
        }
    }
    places.sort_by(|a, b| b.share.total_cmp(&a.share));
    places.sort_by_key(|counted| counted.wait_share.is_none());
    places.truncate(LISTED_PLACES);
    places
}
