/*
 * A model of the roles of one bucket with automatic failover, for the model checker spin. It has two sites and the
 * arbiter, and no clocks. Every step may happen at any time, so all partitions, pauses and crashes are included.
 * Change this model before the code in src/features/sites/roles. model.ci.test.ts runs it.
 *
 * Each write is one bit, so a set of writes is a byte. The model asserts that the site which takes over has every
 * write that was acknowledged or read, and that a replaced home acknowledges no write which its successor lacks.
 *
 * The model has no planned moves, forced failovers or restores; the simulation in this folder covers those. Each macro
 * that begins with NO_ leaves out one rule.
 */
#define BEHIND 0
#define ARMING 1
#define READY 2
#define MAX_EPOCH 2
#define MAX_COUNT 7
#define LAST_WRITE 2
#define NONE 255

typedef Roles { byte epoch; byte count; bit home; byte standby };

Roles own[2];        /* The roles that each site knows. */
Roles record;        /* The arbiter's record. It names the standby if its field `standby` is READY. */
bit isClaim;         /* The record is a standby's claim. Its count is that of the standby's roles. */
byte data[2];        /* The writes that each site has committed. */
byte pending[2];     /* The writes that each site has yet to acknowledge. */
byte acknowledged, read, nextWrite = 1;
bit isIncomplete[2], hasErased[2];
/* A site acts on what it has learned earlier. These variables hold the count of its roles at that time. */
byte suspects[2] = NONE;    /* The standby has found the home silent. */
byte hasClaimed[2] = NONE;  /* The standby has written its claim. */
byte wasHeard[2] = NONE;    /* The standby has confirmed the home's roles. */

#define OTHER (1 - s)
#define IS_HOME (own[s].home == s)
#define NEWER(x, y) (x.epoch > y.epoch || (x.epoch == y.epoch && x.count > y.count))
#define AGREE (own[0].epoch == own[1].epoch && own[0].count == own[1].count && own[0].home == own[1].home)
#define HAS(x, y) (((x) & (y)) == (y))
#define CONFIRMS(writes) (AGREE && !isIncomplete[OTHER] && HAS(data[OTHER], writes))
#define CLAIMED_BY(site) (isClaim && record.home == site && record.epoch == own[s].epoch + 1)
#define MAY_CHANGE (IS_HOME && own[s].count < MAX_COUNT)

inline copy(to, from) { to.epoch = from.epoch; to.count = from.count; to.home = from.home; to.standby = from.standby }

inline beat() { copy(record, own[s]); isClaim = 0 }

proctype site(bit s) {
end: do
  /* The home commits a write, and the link copies it. */
  :: d_step { IS_HOME && nextWrite <= LAST_WRITE ->
       data[s] = data[s] | nextWrite; pending[s] = pending[s] | nextWrite; nextWrite = nextWrite * 2 }
  :: d_step { IS_HOME && AGREE -> data[OTHER] = data[s]; isIncomplete[OTHER] = 0 }

  /* The home acknowledges its writes. */
  :: d_step { IS_HOME && pending[s] && (own[s].standby == BEHIND || CONFIRMS(pending[s])) ->
       acknowledged = acknowledged | pending[s]; pending[s] = 0;
       assert(own[OTHER].home != OTHER || own[OTHER].epoch <= own[s].epoch || HAS(data[OTHER], acknowledged)) }

  /* The home answers a read. */
#ifdef NO_CONFIRMED_READS
  :: d_step { IS_HOME -> read = read | data[s] }
#else
  :: d_step { IS_HOME && (own[s].standby == BEHIND || CONFIRMS(data[s])) -> read = read | data[s] }
#endif

  /* A site adopts newer roles. A home that was replaced starts over. */
  :: d_step { NEWER(own[OTHER], own[s]) ->
       if :: IS_HOME -> isIncomplete[s] = 1; pending[s] = 0 :: else fi;
       if :: own[OTHER].epoch > own[s].epoch -> suspects[s] = NONE; hasClaimed[s] = NONE; wasHeard[s] = NONE :: else fi;
       hasErased[s] = 0; copy(own[s], own[OTHER]) }

  /* The standby gets ready in two steps. */
  :: d_step { MAY_CHANGE && own[s].standby == BEHIND && CONFIRMS(0) -> own[s].standby = ARMING; own[s].count++ }
  :: d_step { MAY_CHANGE && own[s].standby == ARMING && CONFIRMS(data[s]) ->
       own[s].standby = READY; own[s].count++; hasErased[s] = 0 }

  /* The home writes its heartbeat. */
  :: d_step { IS_HOME && !NEWER(record, own[s]) -> beat() }

  /* The home releases its standby whenever it likes. It first erases the standby's name in the arbiter. */
#ifdef NO_ERASING
  :: d_step { MAY_CHANGE && own[s].standby != BEHIND -> hasErased[s] = 1 }
#else
  :: d_step { MAY_CHANGE && own[s].standby != BEHIND && !NEWER(record, own[s]) ->
       copy(record, own[s]); record.count++; record.standby = BEHIND; isClaim = 0; hasErased[s] = 1 }
#endif
  :: d_step { MAY_CHANGE && hasErased[s] -> own[s].standby = BEHIND; own[s].count++; hasErased[s] = 0 }

  /* The standby claims the bucket. It may do so late, when its roles have changed. */
  :: d_step { !IS_HOME && own[s].epoch < MAX_EPOCH && own[s].standby == READY -> suspects[s] = own[s].count }
  :: d_step { suspects[s] != NONE &&
       ((record.standby == READY && record.epoch == own[s].epoch && record.home == OTHER) ||
        (CLAIMED_BY(s) && record.count <= suspects[s])) ->
       record.epoch = own[s].epoch + 1; record.count = suspects[s]; record.home = s; record.standby = BEHIND;
       isClaim = 1; hasClaimed[s] = suspects[s]; suspects[s] = NONE }

  /* The standby takes over, if it still has the roles of its claim. */
  :: d_step { !IS_HOME && own[s].standby == READY && !isIncomplete[s] &&
#ifdef NO_COUNT_IN_CLAIM
       hasClaimed[s] != NONE ->
#else
       hasClaimed[s] == own[s].count ->
#endif
       assert(HAS(data[s], acknowledged)); assert(HAS(data[s], read));
       own[s].epoch++; own[s].count++; own[s].home = s; own[s].standby = BEHIND;
       suspects[s] = NONE; hasClaimed[s] = NONE; wasHeard[s] = NONE }

  /* A home that finds a claim raises its count, and overwrites the claim once the standby has confirmed that. */
  :: d_step { MAY_CHANGE && CLAIMED_BY(OTHER) && record.count == own[s].count -> own[s].count++; hasErased[s] = 0 }
#ifdef NO_CONFIRMED_ROLES
  :: d_step { IS_HOME -> wasHeard[s] = own[s].count }
#else
  :: d_step { IS_HOME && AGREE -> wasHeard[s] = own[s].count }
#endif
  :: d_step { IS_HOME && CLAIMED_BY(OTHER) && wasHeard[s] == own[s].count && record.count < own[s].count -> beat() }
  od
}

init { atomic { run site(0); run site(1) } }
