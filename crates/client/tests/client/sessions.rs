//! What a session remembers.

use quorate_client::{Options, Session};

use crate::fake::{Fakes, stamp};

#[tokio::test(start_paused = true)]
async fn a_full_session_forgets_and_counts_the_least_recently_used_key() {
    let fakes = Fakes::new(1).await;
    let (mut session, options) = (fakes.client().await.session(), Options::default());
    for key in (0..Session::KEYS_MAX).chain([0, Session::KEYS_MAX]) {
        session.set_context(key.to_string(), stamp(7).into(), &options);
    }
    let seen = ["0", "1", "2"].map(|key| session.context(key, &options).version());
    assert_eq!((seen, session.forgotten()), ([Some(stamp(7)), None, Some(stamp(7))], 1));
    assert_eq!(session.context("0", &options.keyspace("other")).version(), None);
}
