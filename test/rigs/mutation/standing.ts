/** Defects in the standing of a version, the choice of a version and the stored halts. */
import { spawnSync } from 'node:child_process'
import { type Mutant, withMutant } from './mutant.ts'

/** Each defect has a description, a string that occurs exactly once in `src`, and the replacement for that string. */
const DEFECTS: readonly (readonly [what: string, from: string, to: string])[] = [
  [
    'an abort leaves a cleared version good',
    "if (one.isAborted) return { cause: 'aborted'",
    "if (one.isAborted && !one.isCleared) return { cause: 'aborted'"
  ],
  [
    'a first release is good before a host has served it',
    "one.isCleared && one.mayBeServed ? 'good'",
    "one.isCleared ? 'good'"
  ],
  [
    'an unreachable host proves that a version works',
    'serving.some(({ isReachable }) => isReachable)',
    'serving.length > 0'
  ],
  [
    'a version that has stayed up counts as one that has served requests',
    'if (one.hasBeenSteady && one.hasServedRequests) return undefined',
    'if (one.hasBeenSteady) return undefined'
  ],
  [
    'a halt ends when its host moves on',
    'if (!one.exceedsLimits) return one.leftFaults[0]',
    'if (!one.exceedsLimits) return undefined'
  ],
  [
    'an approved release still counts as awaiting its approval',
    'const lacksApproval = hasApproval && !isApproved',
    'const lacksApproval = hasApproval'
  ],
  [
    'a rollback passes a served release that is still on trial',
    'isServed: one.mayBeServed,',
    "isServed: one.mayBeServed && judgeVersion(service, one).standing === 'good',"
  ],
  [
    'a new host ignores a migration that is still running',
    'findOutdating(service, version, true)',
    'findOutdating(service, version)'
  ],
  [
    'a host that is behind falls back to a faulty release',
    'return isFaulty(service, step) ? undefined : step',
    'return step'
  ],
  [
    'an outdated host skips the guard of the current release',
    "return held === 0 ? 'timing and guard' : 'timing'",
    "return 'timing and guard'"
  ],
  [
    'a host with the restored code counts as lacking the rollback',
    'findVersion(service, held)?.origin !== wanted.origin',
    'findVersion(service, held)?.origin !== wanted.version'
  ],
  [
    'failed requests count as proof that a version works',
    'calls - failed >= PROVING_SUCCESSES && calls > 2 * failed',
    'calls >= PROVING_SUCCESSES'
  ],
  [
    'a few failed requests count against a cleared version',
    'recent.failed >= DECISIVE_FAILURES && mostlyFails(requests!)',
    '2 * requests!.failed > requests!.calls'
  ],
  [
    'the report of a removed host outlives the clearing of its version',
    'return !this.#owner.isCleared(report.object, report.release)',
    'return true'
  ],
  [
    'a peer drops the reports against the version that it runs',
    '(objects.get(object)?.state.current?.version ?? 0) > release.version',
    '(objects.get(object)?.state.current?.version ?? 0) >= release.version'
  ],
  [
    'a host that is still starting counts as recovered from its crashes',
    "return statusIn(record, fault.object, fault.release.entry).state === 'runs'",
    "return statusIn(record, fault.object, fault.release.entry).state !== 'sick'"
  ],
  [
    'one retry dismisses all later reports too',
    'return earlier < commands.statements.retries(',
    'return 0 < commands.statements.retries('
  ],
  [
    'the note of a damaged report is not loaded',
    'if (fault !== undefined) this.#lost.set(nameOfReport(fault), fault)',
    'if (fault !== undefined && this.has(fault)) this.#lost.set(nameOfReport(fault), fault)'
  ],
  [
    'a class is cleared as soon as its canaries have installed it',
    'reached > countFirstHosts(gates, eligible)',
    'reached >= countFirstHosts(gates, eligible)'
  ],
  ['a crash does not reset the uptime that makes a release steady', 'this.#uptimes.delete(object)', 'void object'],
  [
    'a hastened release is not cleared without its approval',
    'if (gates.hasApproval && !isApproved && !isHastened) return undefined',
    'if (gates.hasApproval && !isApproved) return undefined'
  ],
  [
    'four later served releases push the current release out of the ledger',
    'at < KEPT_SERVED || cleared.includes(one)',
    'at < KEPT_SERVED'
  ],
  ['stored halts are never loaded', 'this.#store.restore(snapshot)', 'this.#store.restore(new Map())'],
  [
    'a release is sent without its halt',
    'for (const report of this.#store.all) if (this.#isInForce(report)) this.#send(peer, report)',
    'void peer'
  ],
  [
    'a halted release is cleared when its soak has passed',
    'if (abortOf(this.#host, entry) !== undefined || !isOnTrial()) return undefined',
    'if (abortOf(this.#host, entry) !== undefined) return undefined'
  ]
]

export const standingMutants: readonly Mutant[] = DEFECTS.map(([what, from, to]) => ({ what, within: 'src', from, to }))

export const EXHAUSTIVE_TESTS = ['test/src/upgrade/standing/small-worlds.test.ts', 'test/sim/event-orders.test.ts']
export const FOLDERS = ['src', 'node', 'sim', 'test/rigs/swarm', 'test/src/upgrade/standing', 'test/sim']
const BOUND_MS = 20 * 60_000

/** @throws Error if the tester prints no result, so that a broken copy never counts as a finding */
function runTester<Result>(root: string, args: readonly string[]): Result {
  const { stdout, stderr } = spawnSync(process.execPath, args, { cwd: root, encoding: 'utf8', timeout: BOUND_MS })
  if (stdout === '') throw new Error(`${args[0]} gave no result: ${stderr}`)
  return JSON.parse(stdout) as Result
}

function searchExhaustively(root: string): string | undefined {
  const mocha = [
    'node_modules/mocha/bin/mocha.js',
    '--reporter=json',
    '--bail',
    '--timeout=0',
    '--grep=@long',
    '--invert'
  ]
  const { failures } = runTester<{ failures: { err: { message: string } }[] }>(root, [...mocha, ...EXHAUSTIVE_TESTS])
  return failures[0] && `the exhaustive test: ${failures[0].err.message.split('\n')[0]}`
}

function searchSeeds(root: string, count: number): string | undefined {
  const swarm = ['test/rigs/swarm/main.ts', '--application', '--first', '--seed=1', `--seeds=${count}`]
  const found = runTester<{ seeds: number; rule: string } | null>(root, swarm)
  return found === null ? undefined : `seed ${found.seeds} of the swarm: ${found.rule}`
}

/** Says which tester finds a defect, or returns undefined if neither does. */
export async function findStandingDefect(mutant: Mutant, seeds: number): Promise<string | undefined> {
  return await withMutant(mutant, FOLDERS, async (root) => {
    const found = searchExhaustively(root)
    return found !== undefined || seeds === 0 ? found : searchSeeds(root, seeds)
  })
}
