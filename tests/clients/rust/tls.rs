//! The cases with TLS and a user.

use std::{env, fs};

use native_tls::Certificate;

use crate::client::{Client, Login, Outcome};
use crate::{expect, expect_error, pipeline};

pub async fn user<C: Client>(k: &str) -> Outcome<()> {
    let mut c = connect::<C>("SECURED", "writer", "WRITER_SECRET").await?;
    // Many TLS records, no two of them equal.
    let large: String = (0..60_000).map(|number| format!("{number} ")).collect();
    for value in [b"v", large.as_bytes()] {
        c.set(k, value).await?;
        expect(c.get(k).await?.as_deref() == Some(value), true)?;
    }
    pipeline(&mut c, k).await
}

pub async fn verification<C: Client>() -> Outcome<()> {
    expect_error("IP address mismatch", connect::<C>("WRONG_HOST", "writer", "WRITER_SECRET").await)
}

pub async fn wrong_secret<C: Client>() -> Outcome<()> {
    expect_error(C::WRONG_PASSWORD, connect::<C>("SECURED", "writer", "READER_SECRET").await)
}

pub async fn no_permission<C: Client>(k: &str) -> Outcome<()> {
    let mut c = connect::<C>("SECURED", "reader", "READER_SECRET").await?;
    expect_error(C::NO_PERMISSION, c.set(k, b"v").await)?;
    expect(c.get(k).await?, None)
}

/// `endpoint` and `secret` name environment variables.
async fn connect<C: Client>(endpoint: &str, user: &str, secret: &str) -> Outcome<C> {
    let ca = Certificate::from_pem(&fs::read(env::var("CA_FILE")?)?)?;
    C::connect_with_tls(&env::var(endpoint)?, Login { ca, user: user.to_owned(), secret: env::var(secret)? })
        .await
}
