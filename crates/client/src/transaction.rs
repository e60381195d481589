//! Transactions: conditions and operations on any keys of one keyspace, in one atomic step.

use quorate_types::{Key, Refusal};
use quorate_wire::ResponseBody;
use quorate_wire::transaction::{Transacted, Transaction};

use crate::client::keyspace;
use crate::{Client, ClientError, Options, Reply};

impl Client {
    /// Runs `transaction`: all its conditions hold and all its operations run, or none does. It needs a majority of the replicas of
    /// each key. Caches and keyspaces with siblings refuse it.
    ///
    /// It is never sent again once a node may have run it. If the [state](ClientError::data_state) after an error is unknown, repeat it
    /// only if it has a condition that its own writes make false, such as one on a version.
    ///
    /// ```
    /// use quorate_client::{Client, ClientConfig, Condition, Options, Transacted, Transaction};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = quorate_testkit::Cluster::start(1)?;
    /// # let client = Client::connect(ClientConfig::new([&cluster.config().nodes[0].addr])).await?;
    /// let mut transfer = Transaction::new();
    /// transfer.check("transfer:7", Condition::Absent).put("transfer:7", "done");
    /// transfer.increment("ann", -10).increment("bob", 10);
    ///
    /// let first = client.transact(&transfer, &Options::default()).await?.value;
    /// assert!(matches!(first, Transacted::Committed(results) if results[3].integer() == Some(10)));
    /// let second = client.transact(&transfer, &Options::default()).await?.value;
    /// assert!(matches!(second, Transacted::Unmet { step: 0, .. }));
    /// # Ok(()) }
    /// ```
    pub async fn transact(
        &self,
        transaction: &Transaction,
        options: &Options,
    ) -> Result<Reply<Transacted>, ClientError> {
        let rejected = |reason| ClientError::Rejected { reason, trail: Box::default() };
        if options.version.is_some() {
            let what = "repeating a transaction with a version; give it a condition instead".to_owned();
            return Err(rejected(Refusal::Unsupported { what }));
        }
        transaction.steps().iter().try_for_each(|(key, _)| Key::new(key.clone()).map(drop))?;
        let body = transaction.request(keyspace(options), options.level).map_err(rejected)?;
        let result =
            |body| if let ResponseBody::Executed(it) = body { transaction.result(&it) } else { None };
        match self.call(body, options, result).await {
            Ok(Reply { value, receipt, coordinator, attempts }) => {
                Ok(Reply { value: value.map_err(rejected)?, receipt, coordinator, attempts })
            }
            // Every program counts as a write.
            Err(ClientError::Unheard { trail } | ClientError::Indeterminate { trail, .. })
                if !transaction.may_write() =>
            {
                Err(ClientError::NoAnswer { trail })
            }
            Err(error) => Err(error),
        }
    }
}
