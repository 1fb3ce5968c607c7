//! Reuses the buffers of large frames. Fresh memory causes a page fault per page, which costs as much as reading the
//! frame. Idle buffers expire, so a consumer does not keep the memory that it once needed to catch up.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use cursus_nonpoison::Mutex;
use tokio::time::{Duration, Instant};

/// Smaller frames are left to the allocator, which reuses their memory itself.
const MIN_POOLED: usize = 64 << 10;

/// The size of the unused buffers that the pool may always keep, and of the largest that it takes.
const MIN_IDLE_BYTES: usize = 8 << 20;

const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct BufferPool {
    /// Most recently used last.
    idle: Mutex<VecDeque<Idle>>,
    /// The size of the buffers that are in use.
    lent_bytes: AtomicUsize,
    /// Unused buffers may fill what the lent ones leave of this. A run works through a frame of every partition at once,
    /// so it frees many together.
    budget: usize,
}

struct Idle {
    memory: Vec<u8>,
    since: Instant,
}

impl BufferPool {
    pub(crate) fn new(budget: usize) -> Self {
        Self { budget, ..Self::default() }
    }

    /// Returns an empty buffer for `length` bytes, and frees expired buffers. No timer is needed for that, because even
    /// an idle consumer receives a frame every few seconds.
    pub(crate) fn take(&self, length: usize) -> Vec<u8> {
        let mut idle = self.idle.lock();
        while idle.front().is_some_and(|oldest| oldest.since.elapsed() > IDLE_TIMEOUT) {
            idle.pop_front();
        }

        // Skip much larger buffers, which would waste memory. Prefer the most recently used one, which may still be in
        // the CPU cache.
        let fits = |idle: &Idle| (length..=length + length / 4).contains(&idle.memory.capacity());
        if let Some(at) = idle.iter().rposition(fits)
            && let Some(found) = idle.remove(at)
        {
            return found.memory;
        }
        if length < MIN_POOLED {
            return Vec::with_capacity(length);
        }
        // Frames of nearly the same size can then use each other's buffers.
        Vec::with_capacity(length.next_multiple_of(length.next_power_of_two() / 16))
    }

    /// Wraps a payload so that its buffer returns to the pool when the last reference is dropped.
    pub(crate) fn lend(self: &Arc<Self>, body: Vec<u8>) -> Bytes {
        if (MIN_POOLED..=MIN_IDLE_BYTES).contains(&body.len()) {
            self.lent_bytes.fetch_add(body.capacity(), Ordering::Relaxed);
            Bytes::from_owner(Pooled { body, pool: Arc::downgrade(self) })
        } else {
            body.into()
        }
    }

    /// Returns a buffer to the pool, or frees it if the lock is taken. Waiting could deadlock in a forked child, which
    /// may have inherited the lock from a thread that does not exist there.
    fn recycle(&self, mut memory: Vec<u8>) {
        memory.clear();
        let lent_bytes = self.lent_bytes.fetch_sub(memory.capacity(), Ordering::Relaxed) - memory.capacity();
        let max_idle_bytes = self.budget.saturating_sub(lent_bytes).max(MIN_IDLE_BYTES);
        let Ok(mut idle) = self.idle.try_lock() else { return };
        idle.push_back(Idle { memory, since: Instant::now() });
        let mut bytes = idle_bytes(&idle);
        while bytes > max_idle_bytes
            && let Some(oldest) = idle.pop_front()
        {
            bytes -= oldest.memory.capacity();
        }
    }
}

fn idle_bytes(idle: &VecDeque<Idle>) -> usize {
    idle.iter().map(|idle| idle.memory.capacity()).sum()
}

struct Pooled {
    body: Vec<u8>,
    /// Weak, so that a record that outlives its consumer does not keep the pool alive.
    pool: Weak<BufferPool>,
}

impl AsRef<[u8]> for Pooled {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

impl Drop for Pooled {
    fn drop(&mut self) {
        if let Some(pool) = self.pool.upgrade() {
            pool.recycle(std::mem::take(&mut self.body));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body(buffers: &BufferPool, length: usize) -> Vec<u8> {
        let mut body = buffers.take(length);
        assert!(body.is_empty(), "a reused buffer is empty");
        body.resize(length, b'x');
        body
    }

    #[test]
    fn an_unreferenced_buffer_is_reused_for_a_frame_of_similar_size() {
        let buffers = Arc::new(BufferPool::default());
        let frame = buffers.lend(body(&buffers, 1_000_000));
        let memory = frame.as_ptr().addr();
        let next = |length| {
            let body = buffers.take(length);
            body.as_ptr().addr()
        };
        let record = frame.slice(10..20);
        drop(frame);
        assert_ne!(next(900_000), memory, "a record refers to it");
        drop(record);
        for length in [1_100_000, 700_000, 1] {
            assert_ne!(next(length), memory, "{length} bytes don't fit well");
        }
        assert_eq!(next(900_000), memory);
    }

    #[test]
    fn the_pool_is_bounded_and_rejects_small_and_huge_buffers() {
        let buffers = Arc::new(BufferPool::default());
        let idle_bytes = || idle_bytes(&buffers.idle.lock());
        for length in [1, MIN_POOLED - 1, MIN_IDLE_BYTES + 1] {
            drop(buffers.lend(body(&buffers, length)));
            assert_eq!(idle_bytes(), 0);
        }
        let frames: Vec<_> = (1..100).map(|i| buffers.lend(body(&buffers, MIN_POOLED + i * 1_000))).collect();
        drop(frames);
        assert!((MIN_IDLE_BYTES / 2..=MIN_IDLE_BYTES).contains(&idle_bytes()), "{}", idle_bytes());
        drop(buffers.lend(body(&buffers, MIN_IDLE_BYTES)));
        assert_eq!(buffers.idle.lock().len(), 1, "the oldest go first");
    }

    #[test]
    fn idle_buffers_fill_only_what_the_lent_ones_leave_of_the_budget() {
        const MIB: usize = 1 << 20;
        let buffers = Arc::new(BufferPool::new(32 * MIB));
        let mut frames: Vec<_> = (0..48).map(|_| buffers.lend(body(&buffers, MIB))).collect();
        for (lent, idle) in [(36, 8), (20, 12), (0, 32)] {
            frames.truncate(lent);
            assert_eq!(idle_bytes(&buffers.idle.lock()), idle * MIB, "with {lent} lent");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn idle_buffers_expire_while_small_frames_arrive() {
        let buffers = Arc::new(BufferPool::default());
        // Catching up uses frames of many sizes.
        let frames: Vec<_> = (1..=20).map(|i| buffers.lend(body(&buffers, MIN_POOLED + i * 20_000))).collect();
        drop(frames);
        assert_eq!(buffers.idle.lock().len(), 20);
        // Afterwards there is one size, plus small heartbeat responses.
        let (large, mut served) = (MIN_POOLED + 100_000, 0);
        for _ in 0..10 {
            tokio::time::advance(IDLE_TIMEOUT / 4).await;
            drop(body(&buffers, 50));
            let before = idle_bytes(&buffers.idle.lock());
            let frame = buffers.lend(body(&buffers, large));
            served += u32::from(idle_bytes(&buffers.idle.lock()) < before);
            drop(frame);
        }
        assert_eq!(served, 10, "a buffer in constant use stays");
        assert_eq!(buffers.idle.lock().len(), 1, "the others have expired");
        tokio::time::advance(2 * IDLE_TIMEOUT).await;
        drop(body(&buffers, 50));
        assert!(buffers.idle.lock().is_empty());
    }

    #[test]
    fn a_frame_is_dropped_without_waiting_for_a_lock_that_a_fork_may_have_inherited() {
        let buffers = Arc::new(BufferPool::default());
        let frame = buffers.lend(body(&buffers, MIN_POOLED));
        let (sender, dropped) = std::sync::mpsc::channel();
        std::thread::scope(|threads| {
            let held = buffers.idle.lock();
            threads.spawn(move || {
                drop(frame);
                sender.send(()).unwrap();
            });
            let ended = dropped.recv_timeout(Duration::from_secs(10));
            drop(held);
            assert!(ended.is_ok(), "dropping a frame waited for the pool's lock, which would deadlock after a fork");
        });
        assert!(buffers.idle.lock().is_empty(), "its memory was freed");
    }

    #[test]
    fn a_frame_outlives_its_consumer() {
        let buffers = Arc::new(BufferPool::default());
        let frame = buffers.lend(body(&buffers, MIN_POOLED));
        drop(buffers);
        assert!(frame.iter().all(|byte| *byte == b'x'));
    }
}
