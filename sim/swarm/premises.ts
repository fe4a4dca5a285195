/** The situations in which the laws of an episode can fail. A law whose premise never occurs passes without showing anything. */

/** A batch of at least this many seeds fails unless each premise has occurred. */
export const FULL_BATCH = 60

export const PREMISES = {
  operator: [
    'law 1: a member with acknowledged writes changes its version',
    'law 2: a planned stop takes a serving member',
    'law 3: no client has got a response for a minute',
    'law 4: the operator follows a remedy',
    'law 5: a command runs',
    'C51: a roll-out has a forecast',
    'L30: the service is removed',
    'S58: a peer has restarted since it knew of the halt of a class',
    'S58: a peer has restarted since it knew of the halt of a server',
    'S68: a version fails calls between peers'
  ],
  application: [
    'law 1: a peer has restarted since it knew of a halt, whose reporter is down',
    'law 1: a stored report is damaged',
    'law 2: the reporter of a halt is restored from an earlier disk',
    'law 2: the reporter of a halt is removed',
    'law 2: a release is retried without its reporter',
    'law 2: the reporter of a halt has moved on',
    'law 2: a canary has crashed twice, more than a minute apart',
    'law 2: a peer receives a halted release',
    'law 2: a made-up URL fails on a canary and on an older host',
    'law 3: a new host starts while a release is current',
    'law 3: a new host starts a good release that has failed elsewhere',
    'law 4: a host takes the current release although it has a newer one',
    'law 5: a release is superseded',
    'law 5: a release follows a faulty one',
    'law 5: a release follows a good one that has failed on a host',
    'law 5: a plain undo passes a release that is on trial on some hosts',
    'law 6: a run waits for a host',
    'law 6: a run waits for a host, with another service in between',
    'law 6: a run waits for a host, and the preceding release has failed',
    'law 7: a host is two releases behind the database',
    'law 8: a release is cleared after a soak',
    'law 8: a halted release has been served for its whole soak',
    'law 9: a release must be good',
    'law 9: a release must be faulty',
    'law 9: a release must be withdrawn',
    'law 9: a good release fails on all hosts',
    'law 10: the status has a problem while a good release has failed on a host',
    'law 11: another service is deployed between two versions',
    'law 11: another service is deployed before a correction',
    'law 11: another service is deployed before a rollback',
    'law 12: all requests of a release fail after it has worked',
    'law 12: some requests of a release fail after it has worked',
    'law 12: a release crashes after it has worked',
    'law 13: a remedy deploys a correction',
    'law 13: a remedy corrects a slow crash loop',
    'law 13: a remedy corrects a release with "migrateOnce" that fails in a later wave',
    'law 14: a host follows after a smoke test',
    'law 14: a peer knows of a failed smoke test',
    'law 14: a failed smoke test runs again',
    'law 15: a host runs a release without the code of its rollback',
    'law 16: a run begins after a clean rehearsal',
    'law 16: a run begins after an acceptance',
    'law 16: a release is rehearsed again on another schema',
    'law 16: a release follows one that waits for a decision about its rehearsal',
    'law 17: a bad release follows one that has broken a host',
    'law 17: a canary is chosen while a host is held',
    'law 17: a canary is chosen while the migration passes a host',
    'law 18: the operator goes back past several bad releases',
    'law 18: the operator goes back past a bad release that was cleared',
    'law 18: "undo --to" passes several releases that have served',
    'law 18: "undo --to" passes a migration',
    'law 19: a host commits after a clean comparison',
    'law 19: a host commits a loss that was accepted',
    'law 19: a host finds a loss after others have committed',
    'law 19: a host learns what the old version changes by starting',
    'law 20: the operator follows the last line after an automatic rollback',
    'law 22: only an earlier state has a write',
    'law 22: the limit evicts an earlier state',
    'law 22: a recovery brings lost writes back',
    'law 22: a recovery fails',
    'law 22: a recovery is ordered during a roll-out',
    'law 22: a host is restored while its order is valid',
    "law 22: a peer is killed before a recovery's commit",
    "law 22: a peer is killed after a recovery's commit",
    "law 22: a process is killed before a recovery's commit",
    "law 22: a process is killed after a recovery's commit",
    'remedies: the operator follows a remedy'
  ]
} as const

export type Premise = (typeof PREMISES)[keyof typeof PREMISES][number]

/** Counts the episodes in which each premise has occurred. `missing` lists the premises that fail the batch. */
export function tallyPremises(
  expected: readonly Premise[],
  episodes: readonly ReadonlySet<Premise>[]
): { counts: Map<Premise, number>; missing: Premise[] } {
  const counts = new Map(expected.map((premise) => [premise, episodes.filter((met) => met.has(premise)).length]))
  const missing = episodes.length < FULL_BATCH ? [] : expected.filter((premise) => counts.get(premise) === 0)
  return { counts, missing }
}
