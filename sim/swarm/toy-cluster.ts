/**
 * The processes of the toy server in an episode. This is the truth by which the laws are judged: it reads nothing from
 * any peer. A class is a toy server without hooks or a quorum.
 */
import type { HookName } from '../../src/upgrade/server-recipe.ts'
import { peerName } from '../names.ts'
import type { ClusterQuirks, WrongHook } from '../toy/quirks.ts'
import { findExit, type HookResult, isServing, runHook, type Situation, type ToyProcess } from '../toy/rules.ts'
import { describeHook, type Observation, StopJudge, type Taking } from '../toy/stop-judge.ts'
import { type Code, countHosts, type Episode } from './episode.ts'
import type { Journal } from './journal.ts'

/** A peer notices a broken connection within five seconds, and the news of an exit needs a probe and a message. */
const NOTICE_MS = 8000
export const MINUTE_MS = 60_000
/** A version keeps crashing once this many of its processes in a row have exited. */
const CRASH_LOOP = 3

/** These observations would flood the journal. */
const FREQUENT = new Set<Observation['what']>(['ready', 'not-alive', 'cannot-reverse'])

export interface ToyMember {
  readonly node: number
  /** Whether the operator counts it as a member of the group. */
  isListed: boolean
  process?: ToyProcess | undefined
  /** The version that ran last, or 0. */
  version: number
  isServing: boolean
  /** Whether its last process ended without a stop signal. */
  hasCrashed: boolean
  /** How many processes of its version in a row have exited because of their defect. */
  ownExits: number
  /** The versions that kept crashing on other members when a planned stop took this member in good health. */
  crashingAtStop: number[]
  /** When it last lost its process other than by a planned stop. */
  failedAtMs: number
  /** Whether clients have written to it. */
  hasWrites: boolean
  /** The hooks that a change on its host has broken. */
  wrongHooks: WrongHook[]
}

export class ToyCluster {
  readonly quirks: ClusterQuirks
  readonly members: readonly ToyMember[]
  readonly assessing: readonly number[]
  readonly codes = new Map<number, Code>()
  /** The versions for which a command has announced that they may lose data. */
  readonly announcedLosses = new Set<number>()
  /** When a member last started a version that it had not been running. */
  progressMs = 0
  /** Whether the primary is down for a planned stop that began in a healthy cluster, and nothing else has gone wrong since. */
  isPrimaryAway = false
  /** Whether the operator has removed the service. Nobody has to keep it available from then on. */
  isRemoved = false
  /** Whether the operator's last roster lists a single member, which cannot even be upgraded without stopping the last process. */
  isGroupOfOne = false
  /** The last planned stop that took a serving member. */
  lastTaking: { node: number; atMs: number } | undefined
  /** When a member last responded to a client, or undefined if none ever has. */
  answeredAtMs: number | undefined
  readonly #journal: Journal
  readonly #now: () => number
  readonly #judge: StopJudge
  #hasStoppedEntirely = false

  constructor(episode: Episode, journal: Journal, now: () => number) {
    const { quirks, members, assessing = [] } = episode
    const canReverse = quirks.hooks.includes('afterAbort')
    this.#judge = new StopJudge({ limit: 1, noticeMs: NOTICE_MS, minuteMs: MINUTE_MS, canReverse })
    this.quirks = quirks
    this.assessing = assessing
    this.#journal = journal
    this.#now = now
    this.members = Array.from({ length: countHosts(episode) }, (_, node) => ({
      ...{
        node,
        isListed: node < members,
        version: 0,
        isServing: false,
        hasCrashed: false,
        ownExits: 0,
        crashingAtStop: []
      },
      ...{ failedAtMs: Number.NEGATIVE_INFINITY, hasWrites: false, wrongHooks: [] }
    }))
    for (const { node } of this.members.slice(members))
      this.#judge.observe({ atMs: 0, member: peerName(node), what: 'removed' })
  }

  get listed(): ToyMember[] {
    return this.members.filter(({ isListed }) => isListed)
  }

  add(node: number): void {
    const member = this.members[node]!
    member.isListed = true
    this.#observe(member, 'added')
  }

  remove(node: number): void {
    this.#observe(this.members[node]!, 'removed')
    this.members[node]!.isListed = false
  }

  start(node: number, version: number): void {
    const member = this.members[node]!
    const { defect, losesData } = this.codes.get(version)!
    if (version > member.version && member.hasWrites)
      this.#journal.meet('law 1: a member with acknowledged writes changes its version')
    if (losesData && version > member.version && member.hasWrites && !this.announcedLosses.has(version))
      this.#journal.report(
        'law 1',
        `${peerName(node)} has lost acknowledged writes in the migration to version ${version}`
      )
    if (version !== member.version) member.ownExits = 0
    if (member.crashingAtStop.splice(0).some((one) => one === version && one !== member.version))
      this.#journal.report(
        'law 2',
        `${peerName(node)} was healthy, and is stopped for a version that keeps crashing elsewhere`
      )
    if (member === this.listed[0]) this.isPrimaryAway = false
    if (version !== member.version) this.progressMs = this.#now()
    const mustReplay = member.version > 0 && (member.hasCrashed || !this.haveSameProgram(member.version, version))
    member.version = version
    member.process = { startedAtMs: this.#now(), defect, mustReplay }
    this.#observe(member, 'started', `version ${version}`)
    this.update()
  }

  haveSameProgram(a: number, b: number): boolean {
    return this.codes.get(a)?.build === this.codes.get(b)?.build
  }

  /** Lets the installed program count as another version, without a restart. */
  keep(node: number, version: number): void {
    const member = this.members[node]!
    if (!this.haveSameProgram(member.version, version))
      this.#journal.report('law 3', `${peerName(node)} shows version ${version}, but runs another program`)
    // No process of the new version has exited yet, just as after a start.
    member.ownExits = 0
    member.version = version
    this.progressMs = this.#now()
    this.#journal.note(`${peerName(node)} keeps its process (version ${version})`)
  }

  isNewHook(node: number, hook: HookName, version: number): boolean {
    const textOf = (of: number): string => {
      const { wrongHook, isCorrected } = this.codes.get(of) ?? {}
      return JSON.stringify([isCorrected, wrongHook?.hook === hook && wrongHook])
    }
    return textOf(version) !== textOf(this.members[node]!.version)
  }

  /** Returns the new hook of a version that fails against the running server, if there is one. */
  tryHooks(node: number, version: number): HookName | undefined {
    return (['ready', 'leader'] as const).find((hook) => {
      const { outcome } = this.predict(node, hook, version)
      const works = outcome === 'succeeds' || (hook === 'leader' && outcome === 'declines')
      return !works && this.isNewHook(node, hook, version)
    })
  }

  /** Sends the stop signal of a planned stop. */
  signal(node: number, purpose: string, isExempt: boolean): void {
    const member = this.members[node]!
    if (member.isListed && member.isServing && !isExempt && this.#isSound(member))
      member.crashingAtStop = this.listed.filter((one) => this.#keepsCrashing(one)).map(({ version }) => version)
    this.take(node, 'stop', purpose, isExempt)
    member.process!.isStopping = true
    const isKnownDown = ({ process, failedAtMs }: ToyMember): boolean =>
      process === undefined ? this.#now() - failedAtMs >= NOTICE_MS : process.isStopping === true
    const isFatal = this.quirks.needsBootstrap && !this.#hasStoppedEntirely && this.listed.every(isKnownDown)
    if (isFatal && member.isListed && !isExempt && !this.isGroupOfOne)
      this.#journal.report('law 4', 'a planned stop took the last process of a cluster that then needs a bootstrap')
    this.update()
  }

  exit(node: number, cause: string): void {
    const member = this.members[node]!
    if (member.process === undefined) return
    const exit = findExit(this.quirks, member.process)
    member.ownExits = exit !== undefined && exit.atMs <= this.#now() ? member.ownExits + 1 : 0
    member.hasCrashed = member.process.isStopping !== true
    if (member.hasCrashed) member.failedAtMs = this.#now()
    member.process = undefined
    member.isServing = false
    this.#observe(member, 'exited', cause)
    this.#hasStoppedEntirely ||= this.listed.every(({ process }) => process === undefined)
    this.update()
  }

  hang(node: number): void {
    const { process } = this.members[node]!
    if (process !== undefined) process.isHung = true
    this.update()
  }

  /** A unit outlives its peer, and nobody is then left to reverse its drain. */
  onPeerKilled(node: number): void {
    this.#observe(this.members[node]!, 'cannot-reverse')
  }

  bootstrap(): void {
    if (this.#hasStoppedEntirely && this.quirks.needsBootstrap)
      this.#journal.note('the operator bootstraps the cluster')
    this.#hasStoppedEntirely = false
  }

  take(node: number, what: Taking, purpose: string, isExempt: boolean): void {
    this.update()
    // Nothing excuses a member that fails `alive`, even if only the hook is wrong.
    const isExcusable = (one: ToyMember): boolean =>
      this.#isSound(one) && this.predict(one.node, 'alive', one.version).outcome === 'succeeds'
    if (what === 'stop' && this.quirks.readiness === 'primary')
      this.isPrimaryAway = node === this.listed[0]!.node && !isExempt && this.listed.every(isExcusable)
    if (this.members[node]!.isServing && !isExempt) this.#journal.meet('law 2: a planned stop takes a serving member')
    if (this.members[node]!.isServing) this.lastTaking = { node, atMs: this.#now() }
    this.#observe(this.members[node]!, what, purpose, isExempt || this.isRemoved)
  }

  endWork(node: number): void {
    this.#observe(this.members[node]!, 'work-ended')
  }

  /** Returns what a hook of a version would do now. */
  predict(node: number, hook: HookName, version: number): HookResult {
    if (!this.quirks.hooks.includes(hook)) return { outcome: 'succeeds' }
    const member = this.members[node]!
    const { wrongHook, isCorrected } = this.codes.get(version)!
    const wrong = isCorrected ? [] : member.wrongHooks.concat(wrongHook ?? [])
    return runHook(hook, node, wrong, this.#situationOf(member))
  }

  run(node: number, hook: HookName, version: number): HookResult['outcome'] {
    const result = this.predict(node, hook, version)
    const { outcome, effect } = result
    const sighting = describeHook(hook, result)
    if (sighting !== undefined) this.#observe(this.members[node]!, sighting)
    if (effect === 'reverse') this.reverseDrain(node)
    if (effect === 'drain') {
      this.take(node, 'drain', 'beforeStop', false)
      this.members[node]!.process!.drainedAtMs = this.#now()
      this.update()
    }
    return outcome
  }

  reverseDrain(node: number): void {
    const { process } = this.members[node]!
    if (process !== undefined) process.drainedAtMs = undefined
    this.update()
  }

  /** Lets a client try each member. */
  update(): void {
    for (const member of this.members) {
      if (member.isServing === isServing(this.#situationOf(member))) continue
      member.isServing = !member.isServing
      member.hasWrites = true
      this.#observe(member, member.isServing ? 'serving' : 'not-serving')
    }
    if (this.listed.some((one) => one.isServing)) this.answeredAtMs = this.#now()
    this.#report('reversal', this.#judge.findOverdueDrain(this.#now()))
  }

  #isSound({ node, version, process }: ToyMember): boolean {
    if (process === undefined || process.defect !== undefined) return false
    return this.predict(node, 'ready', version).outcome === 'succeeds'
  }

  #keepsCrashing({ ownExits, failedAtMs }: ToyMember): boolean {
    return ownExits >= CRASH_LOOP && this.#now() - failedAtMs < MINUTE_MS
  }

  #situationOf({ process }: ToyMember): Situation {
    const cluster = this.listed.map((one) => one.process)
    return { quirks: this.quirks, process, cluster, hasStoppedEntirely: this.#hasStoppedEntirely, nowMs: this.#now() }
  }

  #observe({ node }: ToyMember, what: Observation['what'], detail = '', isExempt = false): void {
    const member = peerName(node)
    if (!FREQUENT.has(what)) this.#journal.note(`${member} ${what}${detail && ` (${detail})`}`)
    this.#report(detail, this.#judge.observe({ atMs: this.#now(), member, what, isExempt }))
  }

  #report(purpose: string, breach: string | undefined): void {
    if (breach !== undefined)
      this.#journal.report('law 2', `${purpose}: ${breach}`, `${purpose}: ${breach.replace(/ and P\d.*/, '')}`)
  }
}
