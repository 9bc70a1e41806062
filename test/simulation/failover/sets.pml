/*
 * A model of failover sets, for the model checker spin. Change it before src/features/sites/roles/sets.
 * It has two sites, the arbiter, two buckets and an access key, but no clocks. Every step may happen at any time, so
 * partitions, pauses and crashes are included. model.ci.test.ts runs it.
 *
 * A *set* has all buckets with automatic failover that share their current home and standby, so a pair has one for each
 * direction, even without buckets. Buckets keep their own roles and epochs. The *active site* decides names and keys.
 *
 * Records
 * - The arbiter has one for each set: a count, and the state `ready`, `released` or `claimed`.
 * - The home's catalog has a count, and says whether the set is *armed*. No bucket of an armed set stops waiting.
 * - The standby's catalog has the highest count that it has heard, and says whether it is taking over.
 * - Both catalogs name the active site, with a term. The higher term wins, and then the lower site number.
 * - A bucket that is *entering* is outside its set: nobody takes it over, and the set gets ready without it.
 *
 * Steps
 * - Release. The home disarms the set and raises its count, writes `released` unless it finds a claim, and waits for
 *   the end of the standby's lease. Each commit that goes on without the standby expects that record of the catalog.
 * - Getting ready. The home arms the set, and the standby stores the new count. The standby must then have every bucket
 *   of the set and no other, the same term and the keys. The home writes `ready` if the arbiter's record is unchanged.
 * - Takeover. The standby replaces `ready` with a claim, and waits for the end of the home's lease. If its count is
 *   unchanged, it commits that it is taking over and is the active site. It then raises the epoch of each bucket.
 * - Return. A home that finds a claim has the standby store a higher count, which that refuses while it takes over. The
 *   home adopts the standby's roles and term, and only then writes `released`.
 * - Planned move. The bucket is entering until its new home has committed a change. Otherwise each site could take it
 *   over from the other.
 * - Names and keys. The active site answers when the other has the change in the same term, or after a release. A
 *   bucket is born with a ready standby. It is deleted only if the standby has the same ready roles, or after a
 *   release. The other site drops what the active one lacks.
 * - Reads. A site answers without a call only under a lease, which the sites grant each other while the set is ready.
 *
 * A copy is *stale* if it differs from what a client was told. The model asserts that no site answers from a stale
 * copy. That rules out lost writes, two homes, two buckets of one name, old reads and revoked keys.
 *
 * The model has no forced failovers, restores, third sites or unconfirmed objects, and its histories are short. The
 * macros MOVES, NAMES and LEASES each add steps. Each macro that begins with NO_ leaves out one rule.
 */
#ifndef EVENTS
#define EVENTS 3     /* The most releases, claims, moves and changes of names or keys in one history. */
#endif
#ifndef CLAIMS
#define CLAIMS 1     /* The most claims among them. */
#endif

/* A site's copy of a bucket. Its id is 0 if the site has no bucket of that name. */
typedef Copy { byte id; byte epoch; byte count; bit home; bit isReady; bit isEntering; bit isStale };
Copy copies[4];

/* These arrays have one element for each set, at the index of its home. */
mtype = { ready, released, claimed, idle, arming, meeting };
mtype record[2] = ready;  byte recordCount[2];  /* The arbiter's record. */
bit isArmed[2] = 1;       byte count[2];        /* The record in the home's catalog. */
bit isTakingOver[2];      byte heardCount[2];   /* The record in the standby's catalog. */
/* A site acts on what it has learned earlier. */
mtype job[2] = idle;      byte jobCount[2];     byte checked[2];
bit mayRelease[2], hasClaimed[2];
/* A lease that the holder believes in. Its end is a step, so a site that waits for the end waits long enough. */
bit standbyHasLease[2], homeHasLease[2];

/* These have one element for each site. */
byte term[2];  bit activeSite[2];  bit key[2];  bit hasStaleNames[2];
byte events, claims, lastId = 1;

#define OWN copies[2 * s + b]
#define THEIRS copies[2 * o + b]
#define NAME(site) copies[2 * site + 1]
#define MAX(x, y) ((x) > (y) -> (x) : (y))
#define IS_HOME (OWN.id && OWN.home == s)
#define IS_IN(copy, set) (copy.id && copy.home == set && !copy.isEntering)
#define IS_NEWER (OWN.id && OWN.id == THEIRS.id && \
  (THEIRS.epoch > OWN.epoch || (THEIRS.epoch == OWN.epoch && THEIRS.count > OWN.count)))
#define AGREE (OWN.id == THEIRS.id && OWN.epoch == THEIRS.epoch && OWN.count == THEIRS.count && OWN.home == THEIRS.home)
#define IS_ACTIVE (activeSite[s] == s)
#define SAME_TERM (term[0] == term[1] && activeSite[0] == activeSite[1])
#define IS_LATER_TERM (term[o] > term[s] || (term[o] == term[s] && activeSite[o] < activeSite[s]))
#define SAME_NAMES (key[0] == key[1] && NAME(0).id == NAME(1).id)
#define MAY_HAPPEN (events < EVENTS)
#ifdef NO_END_OF_LEASE
#define GOES_ALONE mayRelease[s]
#else
#define GOES_ALONE (mayRelease[s] && !standbyHasLease[s])
#endif

inline setRoles(to, from) {
  to.id = from.id; to.epoch = from.epoch; to.count = from.count; to.home = from.home;
  to.isReady = from.isReady; to.isEntering = from.isEntering
}

inline forget(copy) {
  copy.id = 0; copy.epoch = 0; copy.count = 0; copy.home = 0; copy.isReady = 0; copy.isEntering = 0; copy.isStale = 0
}

/* Every write at the arbiter is conditional, so it fails a job that has read the record before. */
inline write(set, state, number) {
  record[set] = state; recordCount[set] = number; job[set] = idle; jobCount[set] = 0; checked[set] = 0
}

/* Whatever rests on a record in a catalog expects that record in its commit. */
inline storeAsHome(armed, number) {
  isArmed[s] = armed; count[s] = number;
#ifndef NO_FENCE_OF_RELEASE
  mayRelease[s] = 0
#endif
}

inline storeAsStandby(set, number) {
#ifndef NO_COUNT_IN_CLAIM
  hasClaimed[set] = hasClaimed[set] && number <= heardCount[set];
#endif
  heardCount[set] = MAX(heardCount[set], number)
}

inline answerWithNames() { assert(!hasStaleNames[s]); hasStaleNames[o] = !SAME_NAMES }

proctype bucket(bit s; bit o; bit b) {
end: do
  /* The home answers a write or a read. A standby for which it waits has confirmed that under the same roles. */
  :: d_step { IS_HOME && (!OWN.isReady || AGREE) -> assert(!OWN.isStale);
       if :: b == 1 -> assert(!hasStaleNames[s] || !IS_ACTIVE || !SAME_TERM) :: else fi;
       THEIRS.isStale = THEIRS.id && !OWN.isReady }
  :: d_step { IS_NEWER -> setRoles(OWN, THEIRS) }

  /* The standby of one bucket gets ready, and is released. A bucket outside the set needs no arbiter for that. */
  :: d_step { IS_HOME && !OWN.isReady && AGREE -> THEIRS.isStale = OWN.isStale; OWN.isReady = 1; OWN.count++ }
  :: d_step { IS_HOME && OWN.isReady && !OWN.isEntering && GOES_ALONE && MAY_HAPPEN ->
       OWN.isReady = 0; OWN.count++; events++ }
  :: d_step { IS_HOME && OWN.isReady && OWN.isEntering && MAY_HAPPEN -> OWN.isReady = 0; OWN.count++; events++ }
  :: d_step { IS_HOME && OWN.isReady && OWN.isEntering -> OWN.isEntering = 0; OWN.count++ }

  /* The home compares this bucket, to get its set ready or before it overwrites a claim. */
  :: d_step { job[s] == arming &&
#ifdef NO_NEW_BUCKETS
       (!IS_IN(OWN, s) || !THEIRS.id || (OWN.isReady && AGREE)) &&
#else
       (!IS_IN(OWN, s) || (OWN.isReady && AGREE)) &&
#endif
#ifndef NO_OLD_BUCKETS
       (!IS_IN(THEIRS, s) || AGREE) &&
#endif
       true -> checked[s] = checked[s] | (1 << b) }
  :: d_step { job[s] == meeting && !IS_NEWER -> checked[s] = checked[s] | (1 << b) }

  /* A takeover raises the epochs one by one. Two at once can pass a bucket back and forth, so the model limits that. */
  :: d_step { isTakingOver[o] && IS_IN(OWN, o) && OWN.isReady && OWN.epoch < 2 ->
       assert(!OWN.isStale); OWN.epoch++; OWN.count++; OWN.home = s; OWN.isReady = 0 }

#ifdef MOVES
  /* After a planned move, the bucket enters the other set only by a commit of its new home. */
  :: d_step { b == 0 && IS_HOME && OWN.isReady && AGREE && MAY_HAPPEN -> OWN.home = o; OWN.count++; events++;
#ifndef NO_ENTERING
       OWN.isEntering = 1
#endif
     }
#endif

#ifdef LEASES
  /* A lease lets a site answer reads without a call. */
  :: d_step { standbyHasLease[o] && IS_IN(OWN, o) && OWN.isReady -> assert(!OWN.isStale) }
  :: d_step { homeHasLease[s] && IS_IN(OWN, s) -> assert(!OWN.isStale) }
#endif
  od
}

/* The steps of site s as the home of one set, and as the standby of the set of site o. */
proctype site(bit s; bit o) {
end: do
  /* The home releases the set whenever it likes: first in its catalog, and then in the arbiter. */
  :: d_step { isArmed[s] && MAY_HAPPEN -> storeAsHome(0, count[s] + 1); events++ }
  :: d_step { !isArmed[s] && record[s] != claimed && recordCount[s] < count[s] -> write(s, released, count[s]) }
#ifdef NO_ERASING
  :: d_step { !isArmed[s] -> mayRelease[s] = 1 }
#else
  :: d_step { !isArmed[s] && record[s] == released && recordCount[s] == count[s] -> mayRelease[s] = 1 }
#endif

  /* The set gets ready when the standby has both buckets, and the key. */
  :: d_step { !isArmed[s] && record[s] == released && !isTakingOver[s] ->
       storeAsHome(1, count[s] + 1); storeAsStandby(s, count[s]);
       job[s] = arming; jobCount[s] = count[s]; checked[s] = 0 }
  :: d_step { job[s] == arming && checked[s] == 3 && SAME_TERM && (!IS_ACTIVE || key[0] == key[1]) ->
       write(s, ready, jobCount[s]) }

  /* The standby claims the set, and takes over if it has heard no higher count since. */
  :: d_step { record[o] == ready && recordCount[o] <= heardCount[o] && MAY_HAPPEN && claims < CLAIMS ->
       write(o, claimed, heardCount[o]); hasClaimed[o] = 1; events++; claims++ }
  :: d_step { hasClaimed[o] && !homeHasLease[o] ->
       hasClaimed[o] = 0; isTakingOver[o] = 1; term[s]++; activeSite[s] = s }
  :: d_step { isTakingOver[o] &&
       !(IS_IN(copies[2 * s], o) && copies[2 * s].isReady) && !(IS_IN(NAME(s), o) && NAME(s).isReady) ->
       isTakingOver[o] = 0; heardCount[o]++ }

  /* A home overwrites a claim when the standby can no longer use it, and the home knows all that it has taken. */
  :: d_step { record[s] == claimed && job[s] == idle &&
#ifndef NO_END_OF_TAKEOVER
       !isTakingOver[s] &&
#endif
       true -> jobCount[s] = MAX(count[s], recordCount[s]) + 1; storeAsStandby(s, jobCount[s]); job[s] = meeting }
  :: d_step { job[s] == meeting && checked[s] == 3 &&
#ifndef NO_TERM_IN_MEETING
       !IS_LATER_TERM &&
#endif
       true -> jobCount[s] = MAX(count[s] + 1, jobCount[s]); storeAsHome(0, jobCount[s]); write(s, released, count[s]) }
  :: d_step { IS_LATER_TERM -> term[s] = term[o]; activeSite[s] = activeSite[o] }

#ifdef NAMES
  /*
   * The active site creates a bucket with a ready standby, deletes it, and changes the key. Just after a takeover, its
   * own set may still be ready, and the other site could then bring back an old copy of a deleted bucket.
   */
  :: d_step { IS_ACTIVE && !NAME(s).id && MAY_HAPPEN ->
       lastId++; NAME(s).id = lastId; NAME(s).home = s; NAME(s).isReady = 1; events++ }
  :: d_step { IS_ACTIVE && NAME(s).id && NAME(s).home == s && MAY_HAPPEN &&
       ((NAME(s).isReady && NAME(o).isReady && NAME(o).count == NAME(s).count) || GOES_ALONE) ->
       forget(NAME(s)); events++ }
  :: d_step { IS_ACTIVE && MAY_HAPPEN -> key[s] = !key[s]; events++ }

  /* It answers when the other site has confirmed its names in the same term, or when it has released its set. */
  :: d_step { IS_ACTIVE && ((SAME_TERM && SAME_NAMES) || GOES_ALONE) -> answerWithNames() }

  /* The other site drops what the active one lacks, and copies the rest. */
  :: d_step { !IS_ACTIVE && SAME_TERM && key[s] != key[o] ->
       key[s] = key[o]; hasStaleNames[s] = (SAME_NAMES -> hasStaleNames[o] : hasStaleNames[s]) }
  :: d_step { !IS_ACTIVE && SAME_TERM && NAME(s).id != NAME(o).id && !(NAME(o).id && NAME(o).home == s) ->
       setRoles(NAME(s), NAME(o)); NAME(s).isStale = NAME(s).id && !NAME(s).isReady;
       hasStaleNames[s] = (SAME_NAMES -> hasStaleNames[o] : hasStaleNames[s]) }
#ifdef MOVES
  :: d_step { IS_ACTIVE && SAME_TERM && SAME_NAMES && MAY_HAPPEN -> term[s]++; activeSite[s] = o; events++ }
#endif
#endif

#ifdef LEASES
  /* The sites grant each other leases in the heartbeat of a set that is ready. */
  :: d_step { isArmed[s] && record[s] == ready && !isTakingOver[s] -> standbyHasLease[s] = 1; homeHasLease[s] = 1 }
  :: d_step { standbyHasLease[s] -> standbyHasLease[s] = 0 }
  :: d_step { homeHasLease[s] -> homeHasLease[s] = 0 }
#endif
  od
}

init {
  atomic {
    byte at;
    for (at : 0 .. 3) { copies[at].id = 1; copies[at].isReady = 1 }
#ifdef NAMES
    if :: forget(NAME(0)); forget(NAME(1)) :: skip fi;
#endif
    run site(0, 1); run bucket(0, 1, 0); run bucket(0, 1, 1);
    run site(1, 0); run bucket(1, 0, 0); run bucket(1, 0, 1)
  }
}
