//! Simulates a power cut of a machine: one validator of the failover pair, its supervisor and its etcd member.

use {
    super::{Cluster, NodeId, Signal},
    tandem_env::exit::Failure,
};

impl Cluster {
    /// Simulates a power cut by killing a machine's validator and etcd member. With namespaces, its network goes down
    /// first, so that no peer sees a connection close. Unlike in a real power cut, unsynced file writes survive.
    pub fn cut_power(&mut self, machine: impl NodeId) -> Result<(), Failure> {
        let (host, member) = (self.index(machine), self.member_on(machine));
        self.network.iter().try_for_each(|network| network.set_link(host, false))?;
        self.signal(machine, Signal::STOP);
        self.etcd().kill(member);
        self.nodes[host].supervisor.take().map(|supervisor| supervisor.stop(Signal::KILL));
        Ok(())
    }

    /// Boots a machine: its link comes up, and its etcd member and its validator start together.
    pub fn restore_power(&mut self, machine: impl NodeId) -> Result<(), Failure> {
        let member = self.member_on(machine);
        self.network.iter().try_for_each(|network| network.set_link(self.index(machine), true))?;
        self.etcd().start_member(member)?;
        self.start(machine)
    }

    fn member_on(&self, machine: impl NodeId) -> usize {
        let member = self.machines().position(|index| index == self.index(machine));
        member.filter(|_| self.spec.is_supervised).expect("the node is one of the spec's machines")
    }
}
