//! A request that is too large fails alone.

use quorate_client::{
    Bytes, CausalContext, Change, Client, ClientError, Command, Condition, DataState, Options, PageRequest,
    PartitionId,
};
use quorate_testkit::Cluster;
use quorate_types::KeyspaceId;
use quorate_wire::{Instruction, Program, RequestBody};

use crate::fake::Fakes;
use crate::options::patient;

const MIB: usize = 1 << 20;

fn zeros(bytes: usize) -> Bytes {
    vec![0; bytes].into()
}

/// The error of `request`, which must name `size` and `limit`. A write that shares its frame must succeed.
async fn fails_alone<T>(
    client: &Client,
    request: impl Future<Output = Result<T, ClientError>>,
    size: usize,
    limit: usize,
) -> ClientError {
    let options = patient().without_retries();
    let (failed, other) = tokio::join!(request, client.put("other", "v", &options));
    other.unwrap();
    let error = failed.err().unwrap();
    let text = error.to_string();
    assert!([size, limit].iter().all(|number| text.contains(&format!(" {number}"))), "{text}");
    assert!(matches!(error.data_state(), DataState::NothingSent | DataState::NotApplied), "{error:?}");
    error
}

fn program(commands: usize, words: usize, bytes: usize) -> RequestBody {
    let instructions = vec![Instruction::Command(zeros(bytes), vec![(0, 0); words].into()); commands];
    let program = Box::new(Program { instructions, ..Program::default() });
    RequestBody::Program { keyspace: KeyspaceId::of_name("default"), key: None, program }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_no_node_can_decode_is_not_sent() {
    let fakes = Fakes::new(1).await;
    let (client, options, seen) = (&fakes.client().await, &Options::default(), &CausalContext::default());
    let (over, frame) = (8 * MIB + 1, 16 * MIB);
    let append = Command::Append(zeros(MIB));
    let page = |partition, after| PageRequest { partition: PartitionId(partition), after, limit: 1 };
    let removal = Change::Remove { names: vec!["n".repeat(200_000)], is_lost: false };
    let errors = [
        fails_alone(client, client.put("k", zeros(over), options), over, 8 * MIB).await,
        fails_alone(client, client.put("k", zeros(17 * MIB), options), 17 * MIB, 8 * MIB).await,
        fails_alone(client, client.replace("k", Some(zeros(over)), seen, options), over, 8 * MIB).await,
        fails_alone(client, client.create("k", zeros(17 * MIB), options), 17 * MIB, frame).await,
        fails_alone(client, client.delete_if("k", Condition::Equals(zeros(frame)), options), frame, frame)
            .await,
        fails_alone(client, client.atomically("k", vec![append; 17], options), 17 * MIB, frame).await,
        fails_alone(client, client.atomically("k", vec![Command::Get; 131_072], options), 131_072, 1024)
            .await,
        fails_alone(client, client.page(page(0, Some(zeros(32_769))), options), 32_769, 32_768).await,
        fails_alone(client, client.page(page(0, Some(zeros(0))), options), 0, 32_768).await,
        fails_alone(client, client.page(page(5000, None), options), 5000, 4096).await,
        fails_alone(client, client.dry_run(removal, options), 200_026, 131_072).await,
        fails_alone(client, client.forward(program(4097, 1, 0), options), 4097, 4096).await,
        fails_alone(client, client.forward(program(1, MIB + 1, 0), options), MIB + 1, MIB).await,
        fails_alone(client, client.forward(program(17, 1, MIB), options), 17 * MIB, frame).await,
    ];
    for error in &errors {
        assert!(error.to_string().contains("nothing was written"), "{error}");
    }
    assert_eq!(fakes.total_requests(), errors.len(), "only the small writes were sent");

    let puts = [(1, over), (1, 8 * MIB), (32_769, 1), (32_768, 1), (0, 1)];
    let puts = puts.into_iter().map(|(key, value)| (zeros(key), zeros(value), Options::default()));
    assert_eq!(client.try_puts(puts).await, [false, true, false, true, false]);
    client.forward(program(4096, 256, 0), options).await.unwrap();
}

#[tokio::test]
async fn a_node_refuses_what_exceeds_only_its_own_limit_and_keeps_the_connection() {
    let cluster = Cluster::start_with(1, "[limits]\nvalue_bytes_max = \"2MiB\"\n").unwrap();
    let (client, options) = (&cluster.client().await.unwrap(), &patient());
    client.put("k", zeros(2 * MIB), options).await.unwrap();
    for error in [
        fails_alone(client, client.put("k", zeros(8 * MIB), options), 8 * MIB, 2 * MIB).await,
        fails_alone(client, client.create("k", zeros(9 * MIB), options), 9 * MIB, 2 * MIB).await,
    ] {
        assert!(matches!(error, ClientError::Rejected { .. }), "{error:?}");
    }
}

#[tokio::test]
async fn gets_of_more_values_than_the_queue_holds_are_slowed_down_and_keep_the_connection() {
    let cluster = Cluster::start_with(1, "[limits]\nlink_queue_bytes_max = \"16MiB\"\n").unwrap();
    let client = cluster.client().await.unwrap();
    client.put("large", zeros(MIB), &patient()).await.unwrap();
    let mut gets = tokio::task::JoinSet::new();
    for _ in 0..100 {
        let client = client.clone();
        gets.spawn(async move { client.get("large", &patient().without_retries()).await.map(drop) });
    }
    while let Some(got) = gets.join_next().await {
        assert!(matches!(got, Ok(Ok(()) | Err(ClientError::Overloaded { .. }))), "{got:?}");
        client.put("small", "v", &patient()).await.unwrap();
    }
}
