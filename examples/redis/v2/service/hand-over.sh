#!/bin/sh
# Makes another member the primary. Exit code 75 means "not yet", and the peer then runs this script again.

# A replica that has just been synchronized has no append-only file until it has rewritten that file.
for member in $MEMBERS; do redis-cli -h $member info | grep -E '^aof_rewrite_(in_progress|scheduled):1' && exit 75; done
# FAILOVER holds writes back until a replica has received all of them.
redis-cli role | grep -qx master && redis-cli failover timeout 5000
while redis-cli info replication | grep -q '^master_failover_state:[wf]'; do sleep 0.02; done
primary=$(redis-cli info replication | grep -oP '^master_host:\K[\w.-]+') || { echo 'still the primary'; exit 75; }
# After an earlier failover, this member may replicate from another replica. Pointing the others there would leave no primary.
for _ in $MEMBERS; do primary=$(redis-cli -h $primary info | grep -oP '^master_host:\K[\w.-]+' || echo $primary); done
redis-cli -h $primary role | grep -qx master || { echo "$primary is not the primary"; exit 75; }
# The other replicas must not depend on this member, and every role has to survive a restart.
for member in $MEMBERS; do
  redis-cli -h $member role | grep -qx master || redis-cli -e -h $member replicaof $primary 6379 || exit 75
  redis-cli -e -h $member config rewrite || exit 75
done
