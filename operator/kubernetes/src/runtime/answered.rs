//! Answered requests whose annotations still have to be removed from the resource.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use tandem_plan::Request;

#[derive(Debug, Default)]
pub(crate) struct Answered(Mutex<BTreeSet<Request>>);

impl Answered {
    pub(crate) fn note(&self, requests: impl Iterator<Item = Request>) {
        self.0.lock().extend(requests);
    }

    /// Removes all requests that are not in `asked`.
    pub(crate) fn keep(&self, asked: &[Request]) {
        self.0.lock().retain(|request| asked.contains(request));
    }

    /// Returns the requests in `asked` that are not answered yet.
    pub(crate) fn open(&self, asked: &[Request]) -> Vec<Request> {
        let answered = self.0.lock();
        let open = asked.iter().filter(|request| !answered.contains(request));
        open.cloned().collect()
    }

    pub(crate) fn all(&self) -> BTreeSet<Request> {
        self.0.lock().clone()
    }
}
