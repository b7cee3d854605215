"""The properties that the simulators check. A failed check names one, and so does each mutant."""

from __future__ import annotations

from enum import Enum, unique


@unique
class Invariant(Enum):
    DURABILITY = "a committed record stays at its offset"
    IDEMPOTENCE = "a producer's records are stored once and in order, and its retries are accepted"
    REPLICAS_AGREE = "replicas hold the same records"
    HIGH_WATERMARK = "the high watermark does not decrease within a leader epoch"
    LOG_START = "DeleteRecords advances the log start offset"
    COMPACTION = "a compacted topic holds the newest value of each key"
    REPAIR = "damage that another copy lacks is repaired without an operator"
    RESTART = "a broker starts from whatever a crash left"
    ISOLATION = "read_committed returns committed transactions only"
    ATOMICITY = "a transaction's records and offsets take effect together"
    CONTROLLER_FENCING = "only the newest controller writes and is obeyed"
    LEADER_EPOCH = "leader epochs increase, and each has one leader"
    CLEAN_ELECTION = "leaders come from the ISR or the eligible replicas, and no election adds another to the ISR"
    GOOD_REPLICAS_LEAD = "a partition has a leader while the replicas that lost nothing run"
    KEPT_COPIES = "a replica never deletes committed records that its leader has lost"
    NO_FALSE_ALARM = "on healthy disks no damage is reported, nothing is repaired, and no committed record is set aside"
    NO_SECOND_COPY = "a replica fetches its committed records again only if it has missed a removed tombstone or marker"
    LAST_LEADER = "within the wait, no early election undoes what a last leader acknowledged before its clean stop"
    CUTS_SET_ASIDE = "records acknowledged below min.insync.replicas are set aside and counted when they are cut"
    NO_NEEDLESS_WAIT = "a partition gets a leader once the replicas that could change its election run"
    ISR_PROPOSED = "within a leader epoch the ISR changes only as the leader requested"
    ISR_DEPARTURE = "the controller promptly removes an unregistered broker from each ISR"
    REASSIGNMENT = "a reassignment completes only when the new replicas are in sync"
    ADMIN_REQUESTS = "accepted admin requests take effect and leave no znode behind"
    GROUP_EPOCH = "generations and member epochs increase"
    GROUP_OWNERSHIP = "a partition has one owner in a group"
    GROUP_MEMBERSHIP = "a member is known to its coordinator while its session lasts"
    COMMIT_FENCING = "a former owner cannot commit offsets"
    COMMITTED_OFFSETS = "OffsetFetch returns the newest commit"
    STATIC_MEMBERSHIP = "a static member that was closed can join again under either protocol"
    TOPIC_IDENTITY = "a group never gets an offset of an earlier topic of the same name"
    KNOWN_TOPICS = "no broker reports an existing topic as unknown once it has served it"
    KEPT_DECISIONS = "a route, a window or a commit's decision that an append uses equals one that is made anew"
    REPLAY = "a replay of a coordinator's log equals its memory"
    SHARE_DELIVERY = "a share group gets each record until it is accepted, rejected or at the delivery limit"
    SHARE_DRAIN = "after the last fault the start offsets of share groups reach the end of the log"
    SHARE_FINALITY = "only a deposed leader delivers a record after its accept or reject was confirmed"
    SHARE_FENCING = "a leader stores no acknowledgement once its successor has delivered records"
    SHARE_EXCLUSION = "under one leader a record is held by one member at a time"
    SHARE_DELIVERY_COUNT = "delivery counts stay within the limit, and do not repeat after a confirmed release"
    SHARE_WINDOW = "a share partition has a bounded number of offsets in flight"
    DEAD_LETTERS = "the rejected and the exhausted records, and no others, are copied to the dead-letter topic"
    TIERED_READS = "every committed record from the log start offset on is readable, once and unchanged"
    REMOTE_COVERAGE = "a replica lacks only records of its history that the manifest has"
    REMOTE_HISTORY = "a manifest holds one history, its writer's, and drops uploaded records only for a reason"
    MANIFEST_OBJECTS = "a manifest names only objects that exist"
    MANIFEST_ORDER = "the revision of a manifest rises, and its leader epoch never falls"
    JUSTIFIED_START = "the log start offset rises only by retention, DeleteRecords or the disabling of tiering"
    PRODUCER_STATE = "a replica knows the producers and open transactions of records that it has only in the store"
    STORE_WAITS = "only the threads of tiered storage wait for the store, and never with the lock of a log"
    REMOTE_PROGRESS = "after the last fault closed segments are uploaded, and local retention deletes them"
    UPLOADS_SURVIVE = "a record that was uploaded and is within its retention can be read or restored"
    NO_SILENT_SKIP = "no reader passes such a record without an error"
    OFFSETS_NOT_REUSED = "a leader that could know what the store has appends only after it"
    UNEXPLAINED_STAYS = "an object that no broker has decided to delete stays"
    NO_LEFTOVERS = "after the last fault the store keeps only what the manifests of existing topics name"
    NO_PROGRAMMING_ERROR = "no broker logs a failed assertion or an exception such as TypeError"
    REPLICAS_RECOVER = "after the last fault all brokers and replicas return"
    CLIENTS_PROGRESS = "after the last fault all clients finish"
    LOCK_ORDER = "locks are taken in the written order, and no others in a circle"
    NO_BUSY_LOOP = "every thread eventually waits"


class InvariantBroken(AssertionError):
    """A check failed, as opposed to an error in the simulator or in a mutant."""

    def __init__(self, invariant: Invariant, detail: str) -> None:
        super().__init__(f"{invariant.name}: {detail}")
        self.invariant = invariant
