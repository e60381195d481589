//! Follows feature flags with a mirror and with a watch, while a node fails: `cargo run -p quorate-client --example flags`.

use quorate_client::{Options, WatchEvent, WatchOptions};
use quorate_testkit::Cluster;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // A program would use `Client::connect` with the address of a node.
    let mut cluster = Cluster::start(3)?;
    let (client, options) = (cluster.client().await?, Options::default());
    client.put("flags/search", "off", &options).await?;

    // A mirror is a local map, so reading it costs no request.
    let mut flags = client.mirror("flags/", &options).await?;
    println!("mirror: {:?}", flags.snapshot());

    client.put("flags/search", "on", &options).await?;
    while flags.get("flags/search") != Some("on".into()) {
        if !flags.changed().await {
            return Err(format!("the mirror has ended: {:?}", flags.status()).into());
        }
    }
    println!("mirror: {:?}", flags.snapshot());

    // A watch lists the keys, and then reports their changes.
    let mut watch = client.watch(WatchOptions::prefix("flags/"), &options);
    while let Some(event) = watch.next().await {
        match event? {
            WatchEvent::Put { key, value, .. } => println!("watch: {key:?} is {value:?}"),
            WatchEvent::Synced if cluster.replica("n1").is_some() => {
                client.delete("flags/search", &options).await?;
                cluster.kill("n1");
            }
            WatchEvent::Delete { key, .. } => {
                println!("watch: {key:?} was deleted");
                break;
            }
            WatchEvent::Reset(reason) => println!("watch: forget all keys, because {reason}"),
            _ => {}
        }
    }
    Ok(())
}
