//! Creates the actions' consumers and administrative clients.

use std::cell::RefCell;
use std::rc::Rc;

use cursus_consumer::{Consumer, Environment, admin::Admin};

use crate::arguments::Arguments;
use crate::configuration::Configuration;
use crate::failure::Result;

pub(crate) struct Clients<'a> {
    arguments: &'a Arguments,
    loaded: Configuration,
    /// Every consumer so far, because a failure or a signal ends an action before it can close its own.
    consumers: RefCell<Vec<Consumer>>,
}

impl<'a> Clients<'a> {
    pub(crate) fn new(arguments: &'a Arguments, loaded: Configuration) -> Self {
        Self { arguments, loaded, consumers: RefCell::default() }
    }

    pub(crate) fn configuration(&self, group: Option<&str>) -> Result<Configuration> {
        Ok(self.loaded.clone().with_arguments(self.arguments, group)?)
    }

    /// Returns the settings of the file and the environment, without the command line's.
    pub(crate) fn service(&self) -> &Configuration {
        &self.loaded
    }

    pub(crate) fn consumer(&self, configuration: Configuration) -> Result<Consumer> {
        let consumer = Consumer::new(configuration.build()?, Environment::current());
        self.consumers.borrow_mut().push(consumer.clone());
        Ok(consumer)
    }

    /// Returns a consumer without a group, to look up partitions and offsets.
    pub(crate) fn inspector(&self) -> Result<Consumer> {
        self.consumer(self.configuration(None)?)
    }

    pub(crate) fn admin(&self, group: Option<&str>) -> Result<Admin> {
        self.admin_with(self.configuration(group)?)
    }

    pub(crate) fn admin_with(&self, mut configuration: Configuration) -> Result<Admin> {
        configuration.remove("topic_glob");
        if !configuration.has("group_id") && configuration.text("topic").is_none() {
            // Validation requires a topic or a group. This placeholder is never sent to a broker.
            configuration.set("topic", "unused");
            configuration.remove("topics");
        }
        Ok(Admin::new(configuration.build()?, Environment::current(), self.arguments.timeout))
    }

    /// Returns a client for looking a group up. That creates no group, so any name is accepted.
    pub(crate) fn group(&self, group: Option<&str>) -> Result<GroupClient> {
        let mut configuration = self.configuration(group)?;
        configuration.remove("group_protocol");
        configuration.set("require_existing_group", group.is_some());
        self.group_with(configuration)
    }

    /// Returns a client for creating a group.
    pub(crate) fn new_group(&self, group: &str) -> Result<GroupClient> {
        let mut configuration = self.configuration(Some(group))?;
        configuration.remove("require_existing_group");
        self.group_with(configuration)
    }

    fn group_with(&self, configuration: Configuration) -> Result<GroupClient> {
        let admin = self.admin_with(configuration)?;
        let name = admin.configured_group().map(|group| group.to_string()).unwrap_or_default();
        Ok(GroupClient { admin: Rc::new(admin), name })
    }

    pub(crate) async fn close(&self) {
        let consumers = self.consumers.borrow().clone();
        for consumer in consumers {
            consumer.close(None).await;
        }
    }
}

/// An administrative client for one group.
pub(crate) struct GroupClient {
    pub(crate) admin: Rc<Admin>,
    /// The group's name after `group_template` is applied.
    pub(crate) name: String,
}

impl GroupClient {
    /// Returns the client for the group that `group_template` names for `topic`.
    pub(crate) fn for_topic(&self, topic: &str) -> Result<Self> {
        let name = self.admin.group_of(topic)?.map(|group| group.to_string()).unwrap_or_default();
        Ok(Self { admin: Rc::clone(&self.admin), name })
    }

    /// Checks that the group exists and reads `topic`. Returns that topic or, if it is empty, all of the group's.
    pub(crate) async fn topics(&self, topic: &str) -> Result<Vec<String>> {
        let group = &self.name;
        let Some(summary) = self.admin.find_group(group).await? else {
            let mut message = format!("there is no group {group}: --list-groups shows the existing ones");
            if topic.is_empty() {
                message += ". If group_template is set, also pass TOPIC, which is part of the group's name";
            }
            return Err(message.into());
        };

        let mut topics = summary.topics;
        topics.sort();
        if topic.is_empty() && topics.is_empty() {
            let problem = format!("group {group} exists, but the broker lists no topics for it");
            return Err(format!("{problem}: pass TOPIC as an argument").into());
        }
        if topic.is_empty() {
            return Ok(topics);
        }
        self.check_reads(&topics, topic)?;
        Ok(vec![topic.to_owned()])
    }

    /// Checks that `topic` is among the group's, unless the broker has listed none.
    pub(crate) fn check_reads(&self, listed: &[String], topic: &str) -> Result<()> {
        if listed.is_empty() || listed.iter().any(|read| read == topic) {
            return Ok(());
        }
        let listed = listed.join(", ");
        Err(format!("group {} reads {listed}, not {topic}: check the topic and --group", self.name).into())
    }
}
