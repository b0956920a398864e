//! A background thread that runs jobs in order.

use std::io;
use std::sync::mpsc::{self, Sender};
use std::thread::{self, JoinHandle};

type Job = Box<dyn FnOnce() + Send>;

/// Queues jobs for one thread. Callers bound the queue: each has at most one job outstanding.
#[derive(Clone, Debug)]
pub(crate) struct Worker(Sender<Option<Job>>);

impl Worker {
    pub(crate) fn spawn(name: &str) -> io::Result<(Self, JoinHandle<()>)> {
        let (sender, jobs) = mpsc::channel::<Option<Job>>();
        let run = move || jobs.into_iter().map_while(|job| job).for_each(|job| job());
        let thread = thread::Builder::new().name(name.into()).spawn(run)?;
        Ok((Self(sender), thread))
    }

    /// Queues `job`, or drops it if the worker was stopped.
    pub(crate) fn run(&self, job: impl FnOnce() + Send + 'static) {
        let _ = self.0.send(Some(Box::new(job)));
    }

    /// Ends the thread after the jobs that are queued.
    pub(crate) fn stop(&self) {
        let _ = self.0.send(None);
    }
}
