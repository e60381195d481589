//! Runs blocking work for several nodes at once, with a thread for each.

use crate::error::Error;

/// The results of `work` for all items.
pub(crate) fn each<I: Sync, T: Send>(items: &[I], work: impl Fn(&I) -> T + Sync) -> Vec<T> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = items.iter().map(|item| scope.spawn(|| work(item))).collect();
        let join = |thread: std::thread::ScopedJoinHandle<'_, T>| {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        threads.into_iter().map(join).collect()
    })
}

/// As [`each`]; fails with all errors if there is one.
pub(crate) fn all<I: Sync, T: Send>(
    items: &[I],
    work: impl Fn(&I) -> Result<T, Error> + Sync,
) -> Result<Vec<T>, Error> {
    let (done, error) = partition(each(items, work));
    error.map_or(Ok(done), Err)
}

/// The results that are there, and the errors of the others as one.
pub(crate) fn partition<T>(results: Vec<Result<T, Error>>) -> (Vec<T>, Option<Error>) {
    let mut errors = Vec::new();
    let done =
        results.into_iter().filter_map(|result| result.map_err(|error| errors.push(error)).ok()).collect();
    (done, Error::merge(errors))
}
