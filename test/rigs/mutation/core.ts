/** Defects in the core that the swarm simulation must find. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { FirstFailure } from '../swarm/main.ts'
import { type Mutant, withMutant } from './mutant.ts'

/** The time limit for one defect. If a defect makes the run endless, the run is stopped without finding it. */
const BOUND_MS = 20 * 60_000

/** Each defect has a description, a string that occurs exactly once in `src`, and the replacement for that string. */
const DEFECTS: readonly (readonly [what: string, from: string, to: string])[] = [
  ['a member grants one more than k', 'others.length >= unavailable || ', 'others.length > unavailable || '],
  [
    'a call with an unknown outcome is always retried',
    "declared?.kind !== 'observer' && declared?.idempotent !== true",
    'declared === undefined'
  ],
  ['a stranger gets the record', '...(isAdmitted && this.#recordField())', '...this.#recordField()'],
  ['a quorum is one grant too small', '/ (unavailable + 1)) + 1', '/ (unavailable + 1))'],
  ['a grant is forgotten at a restart', "this.#context.outbox.persist('permit', state)", ''],
  [
    'a permit is released in the middle of an upgrade',
    'if (state.asking === 0 || wish.begun)',
    'if (state.asking === 0)'
  ],
  ['effects are sent before they are durable', "effects.unshift({ type: 'persist'", "effects.push({ type: 'persist'"],
  [
    'a restart does not count as a new incarnation',
    "this.#context.outbox.persist('peer', { format: SNAPSHOT_FORMAT, incarnation: this.#incarnation, notedAfter })",
    ''
  ],
  ['the TF starts while the object serves', 'if (wasServing) this.#drain()', 'if (wasServing) this.#beginTransform()'],
  [
    'a batch writes only what its last step persists',
    'persists.length > 1 ? merged(persists) : persists[0]',
    'persists.at(-1)'
  ],
  ['an attempt is used twice', 'this.attempt = object.state.attempts + 1', 'this.attempt = object.state.attempts'],
  ['a step that failed is taken for done', 'if (event.ok) awaited.', 'if (event.ok !== undefined) awaited.'],
  [
    'an upgrade goes on after its abort',
    'if (abort !== undefined) this.rollBack(abort)',
    'if (abort === null) this.rollBack(abort)'
  ],
  [
    'the TF does not get the state of the future SOs',
    'version: current.version, future: futures }',
    'version: current.version, future: [] }'
  ],
  ['future SOs do not go on above the new object', 'filter((one) => one > id.version)', 'filter(() => false)'],
  [
    'a record claims a version that is not served',
    'this.futureSos.highest(version)',
    'this.futureSos.highest(version) + 1'
  ],
  [
    'a restart leaves the past SOs out',
    "{ command: 'start', object, attempt, version, past, future",
    "{ command: 'start', object, attempt, version, past: [], future"
  ],
  ['the wrong state directory is kept', 'keep: this.state.current!.attempt', 'keep: this.state.current!.attempt - 1'],
  [
    'code runs before its bundle is here',
    'log).find(({ entry }) => !pieces.isReady(entry.manifest.bundle.sha256))',
    'log).find(() => false)'
  ],
  ['a wrong piece counts as held', "if (event.outcome === 'wrong') {", "if (event.outcome === 'failed') {"],
  [
    'unsigned entries are passed on',
    'if (text instanceof Refusal) {',
    "if (text instanceof Refusal) {\n      outbox.send({ type: 'publish', topic: event.topic, bytes: event.bytes })"
  ],
  [
    'a fork goes on by its first branch',
    'children.length === 1 ? [children[0]!]',
    'children.length > 0 ? [children[0]!]'
  ],
  [
    'failed canaries count as good ones',
    "const countRunning = (cohort: Cohort): number => countOf(cohort, 'runs')",
    'const countRunning = (cohort: Cohort): number => cohort.judged.length'
  ],
  ['no peer waits for canaries', 'if (first === undefined || (canSkip', 'if (first !== null || (canSkip'],
  ['a domain without peers is passed over', 'one.judged.length === 0 && !one.wasKnown', 'one.settledMs === -1'],
  ['a pause is ignored', 'find: (one) => one.schedule.pause', 'find: () => undefined'],
  ['the view has no bound', 'if (this.size > view) {', 'if (this.size > 1e9) {'],
  ['the passive set has no bound', 'if (this.size > 0 && this.size >= this.#size)', 'if (this.#size < 0)'],
  ['statements are lost where gossip does not bring them', 'this.#statementsMissingIn(digest) : NONE', 'NONE : NONE'],
  ['an excluded peer is waited for', 'members.includes(peer) === false', 'members.includes(peer) === null'],
  [
    'entries of rotated keys are accepted',
    "if (!this.#context.log.has(opened.hash) && !this.#trust.covers('entry', bytes)) return { what: 'lapsed' }",
    ''
  ],
  ['a root is forgotten at a restart', 'this.#persist(this.#trust.root)', ''],
  ['roots are not sent', 'roots: this.#roots.missingAt(digest.root),', 'roots: [],'],
  ['a scheduling function is told that a lost member serves', 'serving: reachable && object', 'serving: object'],
  ['a service stops on an outdated "go"', 'if (question?.needsConfirmation !== true) continue', 'continue'],
  [
    'a member without a record vanishes from the group',
    'return isGone ? [] : this.#describe(',
    'return true ? [] : this.#describe('
  ],
  ['a rollback drops the turns of a scheduling function', 'if (!takesTurns(object, target)) return null', 'return null']
]

/** These defects appear only in scenarios with servers. */
const SERVER_DEFECTS: typeof DEFECTS = [
  ['a server counts as ready once it runs', 'this.server?.isReady', 'true'],
  [
    'a running server is upgraded without a permit',
    "if (this.#isStopped(claim, now)) return 'down'",
    "if (claim.objects.some(({ server }) => server !== undefined)) return 'down'"
  ],
  [
    'the cleanup deletes the data that a server keeps in place',
    'keep: this.state.current!.attempt',
    'keep: this.state.attempts'
  ],
  [
    'a failed attempt of a server deletes the data that is in place',
    'attempt, ...host.adopted.flagOf(state) })',
    'attempt: this.#owner.server?.inPlace?.inPlace ?? attempt })'
  ],
  ['a server finishes before all members have agreed', 'this.#hasAgreed(one, isReplaced) ?', 'one.isConnected ?'],
  ['a server is downgraded after all members ran it', 'if (runs < undone ||', 'if (runs <= undone ||'],
  ['the leader of the servers does not wait', '|| this.#blocksOthers) return []', '|| true) return []'],
  [
    'a server releases its permit at the first successful probe',
    '(readiness.last.readyMs ?? 0) >= this.#trialMs',
    'true'
  ]
]

export interface CoreMutant extends Mutant {
  needsServers?: boolean
}

export const coreMutants: readonly CoreMutant[] = [DEFECTS, SERVER_DEFECTS].flatMap((defects) =>
  defects.map(([what, from, to]) => ({ what, within: 'src', from, to, needsServers: defects === SERVER_DEFECTS }))
)

/** Runs the swarm on a core that has the defect. @returns the first failure among these seeds, or null if there is none */
export async function findBySwarm(mutant: CoreMutant, seed: number, count: number): Promise<FirstFailure | null> {
  return await withMutant(mutant, ['src', 'sim', 'test/rigs/swarm'], async (root) => {
    const args = [join(root, 'test/rigs/swarm/main.ts'), '--first', '--seed', String(seed), '--seeds', String(count)]
    if (mutant.needsServers === true) args.push('--servers')
    const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: BOUND_MS })
    return JSON.parse(stdout) as FirstFailure | null
  })
}
