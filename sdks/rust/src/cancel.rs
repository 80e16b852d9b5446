//! Cancellation by SIGTERM.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The default is below the 5 seconds after which a coordinator sends SIGKILL.
pub(crate) const DEFAULT_GRACE_PERIOD: Duration = Duration::from_secs(3);
/// A signal handler cannot notify a condition variable, so waiting code polls.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Signals that the task must stop, for example because it timed out or was marked as failed.
#[derive(Debug, Clone, Default)]
pub struct CancellationToken(Arc<AtomicBool>);

/// The error that a [`CancellationToken`] returns after cancellation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cancelled;

impl fmt::Display for Cancelled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the task was cancelled")
    }
}

impl std::error::Error for Cancelled {}

impl CancellationToken {
    /// Returns whether the task has been cancelled.
    pub fn is_cancelled(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }

    /// Returns an error if the task has been cancelled. Use it with `?` in long loops.
    pub fn check(&self) -> Result<(), Cancelled> {
        if self.is_cancelled() {
            return Err(Cancelled);
        }
        Ok(())
    }

    /// Sleeps, but returns an error as soon as the task is cancelled.
    pub fn sleep(&self, duration: Duration) -> Result<(), Cancelled> {
        let start = Instant::now();
        while let Some(remaining) = duration.checked_sub(start.elapsed()) {
            self.check()?;
            std::thread::sleep(remaining.min(POLL_INTERVAL));
        }
        self.check()
    }

    /// Cancels the task. This is intended for tests.
    pub fn cancel(&self) {
        self.0.store(true, Ordering::SeqCst);
    }

    /// Cancels the token on SIGTERM, and exits when the grace period has passed.
    ///
    /// An alarm enforces the grace period, so that launching a task does not have to start a thread.
    #[cfg(unix)]
    #[allow(unsafe_code)]
    pub(crate) fn cancel_on_sigterm(&self, grace: Duration) {
        extern "C" fn expire(_: libc::c_int) {
            // SAFETY: _exit is async-signal-safe.
            unsafe { libc::_exit(EXIT_TERMINATED) }
        }
        let cancelled = self.0.clone();
        let seconds = grace.as_secs_f64().ceil().max(1.0) as u32;
        // SAFETY: the handler uses only an atomic and the async-signal-safe functions signal and alarm.
        let registered = unsafe {
            signal_hook_registry::register(libc::SIGTERM, move || {
                if !cancelled.swap(true, Ordering::SeqCst) {
                    libc::signal(libc::SIGALRM, expire as *const () as libc::sighandler_t);
                    libc::alarm(seconds);
                }
            })
        };
        if let Err(error) = registered {
            tracing::warn!("Cannot handle SIGTERM, so the task will not be able to clean up: {error}");
        }
    }

    #[cfg(not(unix))]
    pub(crate) fn cancel_on_sigterm(&self, _: Duration) {}
}

/// The conventional exit code after SIGTERM.
pub(crate) const EXIT_TERMINATED: i32 = 143;
