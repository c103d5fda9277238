//! Queues the requests for the vote store. Votes and leader slots are merged into one write, which may overtake reads.
//! It never overtakes other commands, such as releasing the identity, because they change which writes are allowed.

use {
    super::VoteTiming,
    crate::{
        inputs::{StoreCommand, VoteRequest},
        store_worker::Task,
    },
    std::collections::VecDeque,
    tandem_fence::owned_term::votes::BATCH_DECISIONS_MAX,
    tandem_types::{MonoTime, Slot},
    tandem_vote::Decision,
};

#[derive(Default)]
pub(super) struct Queue {
    items: VecDeque<Item>,
    /// Whether a write has overtaken the first queued read. That read goes next, so that voting cannot starve it.
    is_read_overdue: bool,
}

pub(super) struct QueuedVotes {
    pub order: VoteRequest,
    pub queued_at: MonoTime,
}

pub(super) struct QueuedTowerVote {
    pub decision: Box<Decision>,
    pub timing: VoteTiming,
}

enum Item {
    Slots(Vec<Slot>),
    Votes(QueuedVotes),
    TowerVote(QueuedTowerVote),
    Task(Task),
}

/// The leader slots and Alpenglow votes that share one vote store transaction.
#[derive(Default)]
pub(super) struct Write {
    pub slots: Vec<Slot>,
    pub votes: Vec<QueuedVotes>,
}

pub(super) enum NextRequest {
    Write(Write),
    /// A Tower vote. It is written alone, because the next Tower vote is decided only after this one is recorded.
    TowerVote(QueuedTowerVote),
    Task(Task),
}

impl Queue {
    /// Queues leader slots to be reserved for this machine in the vote store.
    pub fn push_slots(&mut self, slots: Vec<Slot>) {
        self.items.extend((!slots.is_empty()).then_some(Item::Slots(slots)));
    }

    /// Queues the Alpenglow votes that Votor decided in one step, to be recorded in the vote store.
    pub fn push_votes(&mut self, votes: QueuedVotes) {
        self.items.push_back(Item::Votes(votes));
    }

    /// Queues a Tower vote.
    pub fn push_tower_vote(&mut self, vote: QueuedTowerVote) {
        self.items.push_back(Item::TowerVote(vote));
    }

    /// Queues a request that shares its vote store transaction with no other.
    pub fn push_task(&mut self, task: Task) {
        self.items.push_back(Item::Task(task));
    }

    /// Drops the queued leader slots, which have not been sent to the vote store yet.
    pub fn drop_slots(&mut self) {
        self.items.retain(|item| !matches!(item, Item::Slots(_)));
    }

    /// Removes and returns what the vote store should do next.
    pub fn next(&mut self) -> Option<NextRequest> {
        if !std::mem::take(&mut self.is_read_overdue)
            && let Some(next) = self.next_write()
        {
            self.is_read_overdue = self.items.front().is_some_and(Item::is_read);
            return Some(next);
        }
        match self.items.pop_front()? {
            Item::Task(task) => Some(NextRequest::Task(task)),
            Item::Slots(_) | Item::Votes(_) | Item::TowerVote(_) => unreachable!("a write would have been taken"),
        }
    }

    /// Merges queued votes and leader slots into one vote store write. It skips reads, and stops at any other command.
    fn next_write(&mut self) -> Option<NextRequest> {
        let barrier = self.items.iter().position(|item| matches!(item, Item::Task(_)) && !item.is_read());
        let mut rest = self.items.split_off(barrier.unwrap_or(self.items.len()));
        let mut write = Write::default();
        for item in std::mem::take(&mut self.items) {
            match item {
                Item::Slots(slots) => write.slots.extend(slots),
                Item::Votes(votes) if write.votes.len() < BATCH_DECISIONS_MAX => write.votes.push(votes),
                Item::Votes(_) | Item::TowerVote(_) | Item::Task(_) => self.items.push_back(item),
            }
        }
        let next = if write.slots.is_empty() && write.votes.is_empty() {
            let at = self.items.iter().position(|item| matches!(item, Item::TowerVote(_)));
            match at.and_then(|at| self.items.remove(at)) {
                Some(Item::TowerVote(vote)) => Some(NextRequest::TowerVote(vote)),
                Some(_) | None => None,
            }
        } else {
            Some(NextRequest::Write(write))
        };
        self.items.append(&mut rest);
        next
    }
}

impl Item {
    fn is_read(&self) -> bool {
        matches!(self, Self::Task(Task::Command(StoreCommand::Read { .. })))
    }
}
