//! Far nodes and data centres.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_client::{Client, ClientError, NodeId, Options};
use quorate_transport::{Connection, Listener, Transport, TransportError};
use tokio::time::sleep;

use crate::fake::{Act, Fake, Fakes};

const FAR: Duration = Duration::from_millis(400);

async fn coordinators(client: &Client) -> BTreeSet<NodeId> {
    let mut all = BTreeSet::new();
    for key in 0..30 {
        all.insert(client.get(key.to_string(), &Options::default()).await.unwrap().coordinator);
    }
    all
}

fn numbers(nodes: &[Fake]) -> BTreeSet<NodeId> {
    nodes.iter().map(Fake::number).collect()
}

async fn two_datacenters() -> Fakes {
    let fakes = Fakes::new(4).await;
    fakes.set_datacenters(&["eu", "eu", "us", "us"]);
    fakes
}

#[tokio::test(start_paused = true)]
async fn a_far_replica_is_avoided_once_it_is_measured_and_used_again_when_it_is_near() {
    let fakes = Fakes::new(3).await;
    fakes.set_round_trip(&fakes.nodes[1], Duration::from_millis(5));
    fakes.set_round_trip(&fakes.nodes[2], Duration::from_millis(80));
    let client = fakes.client().await;
    coordinators(&client).await;
    assert_eq!(fakes.nodes[2].requests().len(), 1);
    assert_eq!(coordinators(&client).await, numbers(&fakes.nodes[..2]));
    fakes.set_round_trip(&fakes.nodes[2], Duration::ZERO);
    sleep(Duration::from_secs(20)).await;
    assert_eq!(coordinators(&client).await, numbers(&fakes.nodes));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_becomes_slow_is_avoided_until_its_probes_have_been_fast_for_half_a_minute() {
    let fakes = Fakes::new(3).await;
    let client = fakes.client().await;
    assert_eq!(coordinators(&client).await, numbers(&fakes.nodes));
    fakes.set_round_trip(&fakes.nodes[2], Duration::from_millis(100));
    for _ in 0..7 {
        coordinators(&client).await;
    }
    for second in 0..100 {
        if second == 60 {
            fakes.set_round_trip(&fakes.nodes[2], Duration::ZERO);
        }
        sleep(Duration::from_secs(1)).await;
        let used = coordinators(&client).await;
        assert!(second > 85 || used == numbers(&fakes.nodes[..2]), "{used:?} in second {second}");
    }
    assert_eq!(coordinators(&client).await, numbers(&fakes.nodes));
}

/// Takes two round trips for a dial, as TCP with TLS does.
struct SlowDials(Arc<dyn Transport>);

#[async_trait::async_trait]
impl Transport for SlowDials {
    async fn dial(&self, addr: &str) -> Result<Connection, TransportError> {
        sleep(2 * FAR).await;
        self.0.dial(addr).await
    }

    async fn listen(&self, addr: &str) -> Result<Box<dyn Listener>, TransportError> {
        self.0.listen(addr).await
    }
}

#[tokio::test(start_paused = true)]
async fn each_step_of_connecting_has_its_own_timeout_and_a_deadline_can_exclude_them() {
    let fakes = Fakes::new(1).await;
    fakes.set_round_trip(&fakes.nodes[0], FAR);
    let client = Client::connect_over(Arc::new(SlowDials(fakes.transport())), fakes.config()).await.unwrap();
    client.close().await;
    let options = Options::default().deadline(Duration::from_millis(500));
    let options_of_far = options.clone().excluding_connection_time();
    let (plain, first, second) = tokio::join!(
        client.get("k", &options),
        client.get("k", &options_of_far),
        client.get("k", &options_of_far)
    );
    assert!(matches!(plain, Err(ClientError::NotConnected { .. })), "{plain:?}");
    assert_eq!((first.unwrap().attempts, second.unwrap().attempts), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn requests_that_wait_for_the_same_silent_node_all_have_time_for_another() {
    let fakes = Fakes::new(3).await;
    fakes.primary("k").unreachable.get_or_init(|| Act::Silence);
    let (client, options) = (fakes.client().await, Options::default());
    let (first, second) = tokio::join!(client.get("k", &options), client.get("k", &options));
    assert_eq!((first.unwrap().attempts, second.unwrap().attempts), (2, 2));
}

#[tokio::test(start_paused = true)]
async fn the_first_endpoint_decides_the_data_centre_even_if_it_is_slow_and_has_another_address() {
    let fakes = two_datacenters().await;
    fakes.nodes[..2].iter().for_each(|node| fakes.set_round_trip(node, FAR));
    fakes.view.lock().unwrap().nodes[0].addr = "internal:7381".into();
    let mut config = fakes.config();
    config.endpoints.remove(1);
    assert_eq!(coordinators(&fakes.connect(config).await.unwrap()).await, numbers(&fakes.nodes[..2]));
}

#[tokio::test(start_paused = true)]
async fn requests_for_data_leave_a_data_centre_that_is_down_only_with_a_coordinator() {
    let fakes = two_datacenters().await;
    for node in &fakes.nodes[..2] {
        node.unreachable.get_or_init(|| Act::HangUp);
    }
    let (client, options) = (fakes.client().await, Options::default());
    assert!(matches!(client.put("k", "v", &options).await, Err(ClientError::NotConnected { .. })));
    assert_eq!(fakes.total_requests(), 0);
    assert_eq!(client.datacenters(&options).await.unwrap().value.local, "us");
    assert_eq!(client.datacenter().unwrap(), "eu");
    let far = fakes.nodes[3].number();
    assert_eq!(client.put("k", "v", &options.coordinator(far)).await.unwrap().coordinator, far);
}

#[tokio::test(start_paused = true)]
async fn a_client_follows_a_rename_of_its_data_centre_and_reports_its_removal() {
    let fakes = two_datacenters().await;
    let client = fakes.client().await;
    fakes.set_datacenters(&["west", "west"]);
    sleep(Duration::from_secs(6)).await;
    assert_eq!(coordinators(&client).await, numbers(&fakes.nodes[..2]));
    fakes.view.lock().unwrap().nodes.drain(..2);
    let options = Options::default();
    client.datacenters(&options.clone().coordinator(fakes.nodes[2].number())).await.unwrap();
    let error = client.get("k", &options).await.unwrap_err();
    assert_eq!(error.to_string(), "the cluster has no data centre \"west\"; connect to one of us");
}
