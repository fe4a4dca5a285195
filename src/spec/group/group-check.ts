/** Tests the calls between peers that upgrade at different times (SPEC Q44). It needs no specification. */

import { Generator } from '../../prng.ts'
import type { Value } from '../../versions/author-api.ts'
import { listLeaves } from '../invisibility/value-types.ts'
import { type CrossScript, findUnreadable, playCross, toCrossScript } from './cross-reads.ts'
import type { Spot } from './differences.ts'
import { UpgradeGenerator } from './generated-upgrades.ts'
import { adapterText, type GroupFinding, GroupFindings, runningText } from './group-findings.ts'
import {
  type CallEnd,
  type ClientCall,
  type Entries,
  type GroupHistory,
  type GroupSetup,
  isUpgraded,
  listClientCalls,
  listMoves,
  listPeerCalls,
  type PeerCall,
  type Placed,
  shortenToSteps,
  versionAt
} from './group-histories.ts'
import {
  assess,
  confirm,
  confirmAdapterFailure,
  findAdapterFailure,
  findIntended,
  isDelayed,
  isIntended,
  type Law,
  listVarying,
  type PairedRuns,
  playPair
} from './group-laws.ts'
import { LongGenerator } from './long-histories.ts'
import { LongComparison } from './long-laws.ts'
import { findSupplier } from './lost-fields.ts'
import { RaceGenerator } from './races.ts'
import { EXPLORATION_SHARE, Explorer, explore, nameOf, type Script, titleOf } from './scripts.ts'
import { withOddNumbers, withUnusualContents } from './unusual-values.ts'

export interface GroupCheckInit {
  setup: GroupSetup
  histories: number
  seed: number
  /** The methods that clients do not call, as `Class.method@version`. */
  excluded: ReadonlySet<string>
  /** Returns the share of the limits on time and work that has been used. */
  usedBudget(): number
  progress(share: number): void
  /** Is called before the histories with large values. They are left out if it is undefined. */
  beginLarge?: (() => void) | undefined
}

/** The calls that objects of one version have made to objects of a version. */
export interface Traffic {
  caller: string
  callee: string
  /** The adapter of the callee that has served them, or null if its object has. */
  adapter: string | null
  /** The methods with the versions at which they were called, such as `deliver@1`. */
  methods: string[]
  calls: number
  /** Whether the two objects were in different phases of the upgrade, or an adapter has served the calls. */
  isMixed: boolean
}

export interface GroupEvidence {
  peers: number
  /** The number of histories whose two runs were compared. */
  histories: number
  /** What has happened in them, such as 'lost replies'. */
  events: string[]
  traffic: Traffic[]
  /** The fields that differ because only the new code fills them in. */
  newFields: string[]
  /** Descriptions of what was not checked, and why. */
  gaps: string[]
}

export interface GroupReport extends GroupEvidence {
  findings: GroupFinding[]
  /** The number of compared responses that were not errors, by `Class.method@version`. */
  compared: Map<string, number>
  /** The declared changes that explained a difference, as `Class.method`. */
  intended: Set<string>
  /** Valid arguments that the code has passed, by `Class.method`. */
  samples: Map<string, (readonly Value[])[]>
}

/** A history with a held message follows each so many of the others. */
const HISTORIES_PER_RACE = 10
/** The report always counts the histories. It also calls them a gap if fewer than this share of them fit into the budget. */
const NOTABLE_SHARE = 0.1
/** The number of differences in one field of one method that are examined. That takes much longer than finding them. */
const MAX_EXAMINED = 6

/** The shares of the histories that come on top of the others: reads across versions, reads around writes, large values, and each kind of unusual values. */
const CROSS_SHARE = 0.05
const REREAD_SHARE = 0.04
const LARGE_SHARE = 0.04
const UNUSUAL_SHARE = 0.1
/** The shares of the short histories, and of the long ones, each of which also runs with disturbances. */
const SHORT_SHARE = 0.8
const LONG_SHARE = 0.1
const UNUSUAL_LONG_SHARE = 0.01
const FORMS_SHARE = 0.04
const MIN_EXTRA = 6
/** The budget up to which those run, so that slow code still gets some of them. */
const EXTENDED_BUDGET = 1.15
/** The reads around writes stop earlier, which leaves some of that budget to the large values. */
const REREAD_BUDGET = 1.07

const runsNewCode = ({ object: { service }, running }: CallEnd): boolean =>
  service.isAdded || running > versionAt(service, service.levels.old)

/** The search through the histories of a group. It ends at the first finding that fails the check. */
class GroupSearch {
  readonly findings: GroupFinding[] = []
  readonly traffic = new Map<string, Traffic>()
  readonly compared = new Map<string, number>()
  readonly intended = new Set<string>()
  readonly newFields = new Set<string>()
  readonly events = new Set<string>()
  readonly gaps = new Set<string>()
  histories = 0
  readonly #setup: GroupSetup
  readonly #draws: Generator
  readonly #describe: GroupFindings
  readonly #examined = new Map<string, number>()

  constructor(setup: GroupSetup, draws: Generator) {
    this.#setup = setup
    this.#draws = draws
    this.#describe = new GroupFindings(setup.objects)
  }

  get hasFailed(): boolean {
    return this.findings.some(({ severity }) => severity !== 'warning')
  }

  /** Reports what the new version fails to do only when it has other peers. */
  reportHangs(explorer: Explorer): void {
    if (explorer.newFailure !== undefined) {
      const { service, failure } = explorer.newFailure
      this.findings.push(
        this.#describe.failedAlone(service, 'start', `the new version does not start in a group: ${failure.text}`)
      )
    }
    for (const { service, method } of explorer.listNewHangs()) {
      const problem = `${method}() does not return in a group, although it does in the previous version`
      this.findings.push(this.#describe.failedAlone(service, 'response', problem))
    }
  }

  async examine(history: GroupHistory): Promise<void> {
    const runs = await playPair(this.#setup, history)
    // A version may set a limit on sizes, which the check of a single peer reports as a warning.
    const meetsLimit = (call: ClientCall): boolean =>
      call.isLarge === true && runs.mixed.responses.get(call)?.kind !== runs.uniform.responses.get(call)?.kind
    if (listClientCalls(history).some(meetsLimit)) return
    await this.#examineCalls(runs)
    if (this.hasFailed) return
    if (runs.mixed.failure !== undefined || runs.uniform.failure !== undefined) return await this.#examineFailure(runs)
    const assessed = assess(runs)
    if (assessed === undefined) return
    this.#countResponses(runs)
    for (const call of listPeerCalls(runs.mixed)) this.#countTraffic(call)
    if (assessed.state.length + assessed.fields.length > 0) await this.#examineDifference(runs)
  }

  /** Compares the previous version with the new one in long histories. @param count the number of histories */
  async examineLong(generate: () => Promise<GroupHistory[]>, count: number, mayGoOn: () => boolean): Promise<void> {
    const comparison = new LongComparison(this.#setup)
    for (let made = 0; made + comparison.cost < count && mayGoOn(); made++) {
      const histories = await generate()
      if (histories.length === 0) return
      for (const history of histories) {
        const runs = await playPair(this.#setup, history)
        this.#countResponses(runs)
        const violation = await comparison.findViolation(runs)
        if (violation !== undefined) return void this.findings.push(this.#describe.differentState(violation))
        // Each call that does not return costs seconds.
        if ([runs.mixed, runs.uniform].some(({ failure }) => failure?.obstacle === 'waits')) return
      }
    }
  }

  /** Tests that each version reads what the clients of the other have written, and that the forms keep their laws on it. */
  async examineStored(script: CrossScript): Promise<void> {
    const runs = await playCross(this.#setup, script)
    const unreadable = await findUnreadable(this.#setup, script, runs)
    if (unreadable !== undefined) return void this.findings.push(this.#describe.unreadable(unreadable))
    for (const { history, run } of [runs.old, runs.new])
      await this.examineEntries(run.entries?.written ?? new Map(), history.uniform)
  }

  /** @param writer the version whose objects have stored the entries */
  async examineEntries(stored: ReadonlyMap<Placed, Entries>, writer: 'old' | 'new'): Promise<void> {
    for (const [{ service }, entries] of stored) {
      if (!isUpgraded(service) || this.hasFailed) continue
      const law = await this.#setup.findBrokenLaw(service, service.levels[writer], entries)
      if (law !== undefined) this.findings.push(this.#describe.brokenLaw(service, law))
    }
  }

  /** Returns true, and counts the attempt, unless a suspicion of this kind has been examined often enough. */
  #mayExamine(kind: string, most = MAX_EXAMINED): boolean {
    const count = this.#examined.get(kind) ?? 0
    this.#examined.set(kind, count + 1)
    return count < most
  }

  async #examineCalls(runs: PairedRuns): Promise<void> {
    const misdirected = findMisdirected(runs) ?? findMisdirected({ ...runs, mixed: runs.uniform })
    if (misdirected !== undefined && this.#mayExamine(`misdirected ${misdirected.method}`, 1)) {
      const findAgain = (again: PairedRuns) => findMisdirected(again, misdirected.method)
      // A report shows the mixed run. If only the uniform run has made the call, its peers had upgraded first.
      const upgrades = findAgain(runs) === undefined ? listMoves(this.#setup, 'new') : []
      const history = { ...runs.history, steps: [...upgrades, ...runs.history.steps] }
      const short = await this.#shorten({ ...runs, history }, (again) => findAgain(again) !== undefined)
      this.findings.push(this.#describe.failedCall(short, findAgain(short) ?? misdirected))
    }
    const failed = findAdapterFailure(runs)
    if (failed === undefined || this.hasFailed || !this.#mayExamine(`adapter ${failed.method}`)) return
    const confirmed = await confirmAdapterFailure(this.#setup, runs.history)
    if (confirmed !== undefined)
      this.findings.push(this.#describe.failedCall(confirmed, findAdapterFailure(confirmed)!))
  }

  async #examineFailure(runs: PairedRuns): Promise<void> {
    const failsIfMixed = ({ mixed, uniform }: PairedRuns): boolean => {
      if (uniform.failure !== undefined || mixed.failure === undefined) return false
      // A call may rightly wait for a peer that cannot serve it.
      return mixed.failure.obstacle === 'waits'
        ? !listPeerCalls(mixed).some(isDelayed)
        : mixed.failure.obstacle !== 'outside'
    }
    if (!failsIfMixed(runs))
      this.gaps.add(`some histories of the group: ${(runs.uniform.failure ?? runs.mixed.failure)!.text}`)
    else if (this.#mayExamine('failure', 1)) {
      const short = await this.#shorten(runs, failsIfMixed)
      if (failsIfMixed(short)) this.findings.push(this.#describe.failedMove(short))
    }
  }

  async #shorten({ history }: PairedRuns, shows: (runs: PairedRuns) => boolean): Promise<PairedRuns> {
    const play = (one: GroupHistory): Promise<PairedRuns> => playPair(this.#setup, one)
    return await play(await shortenToSteps(this.#setup, history, async (one) => shows(await play(one))))
  }

  async #examineDifference(runs: PairedRuns): Promise<void> {
    const varying = await listVarying(this.#setup, runs)
    const assessed = assess(runs, varying)
    if (assessed === undefined) return
    const { state, fields, isDoubtful } = assessed
    if (state.length + fields.length === 0) return
    if (await isIntended(this.#setup, runs, varying)) return void this.intended.add(findIntended(runs)!)
    const law: Law = state.length > 0 ? 'state' : 'fields'
    if (isDoubtful && (law === 'fields' || this.findings.length > 0)) return
    const placeOf = ({ call, path }: Spot): string => `${nameOf(call.object.service, call.method.name)}()${path}`
    // The deepest path names the field, rather than the object that has it.
    const spots = [...state, ...fields].sort((one, other) => other.path.length - one.path.length)
    const places = new Map(spots.toReversed().map((one) => [placeOf(one), one]))
    const [, spot] = [...places].findLast(([place]) => this.#mayExamine(`${law} ${isDoubtful} ${place}`)) ?? []
    if (spot === undefined) {
      const left = spots[0] !== undefined && law === 'state' && !isDoubtful ? placeOf(spots[0]) : undefined
      if (left !== undefined) this.gaps.add(`further differences in ${left}, because the first ones were due to timing`)
      return
    }
    const violation = await confirm(this.#setup, runs, { law, spot, varying })
    if (violation === undefined) return
    if (law === 'state') return void this.findings.push(this.#describe.differentState(violation))
    const supplier = await findSupplier(this.#setup, this.#draws, violation)
    if (supplier === undefined) this.newFields.add(placeOf(spot))
    else this.findings.push(this.#describe.lostField(violation, supplier))
  }

  #countTraffic({ from, code, to, method, version, trouble }: PeerCall): void {
    if (to === undefined || trouble === 'unserved' || to.object === from.object) return
    const through = adapterText(from, code)
    const caller = `${runningText(from)}${through === undefined ? '' : ` (${through})`}`
    const route = { caller, callee: runningText(to), adapter: adapterText(to, version) ?? null }
    const isMixed = route.adapter !== null || runsNewCode(from) !== runsNewCode(to)
    const create = (): Traffic => ({ ...route, methods: [], calls: 0, isMixed })
    const traffic = this.traffic.getOrInsertComputed(JSON.stringify(route), create)
    traffic.calls += 1
    if (!traffic.methods.includes(`${method}@${version}`)) traffic.methods.push(`${method}@${version}`)
  }

  #countResponses({ history, mixed }: PairedRuns): void {
    const count = (name: string): void => void this.compared.set(name, (this.compared.get(name) ?? 0) + 1)
    this.histories += 1
    if (history.last === 'undone') this.events.add('rollbacks')
    for (const { trouble, held } of listPeerCalls(mixed)) {
      if (held !== undefined) this.events.add('late messages')
      if (trouble === 'lost') this.events.add('lost replies')
      if (trouble === 'unreachable') this.events.add('unreachable peers')
    }
    for (const call of [...listClientCalls(history), ...history.reads]) {
      const { object, method, level } = call
      if (mixed.responses.get(call)?.kind === 'value') count(titleOf(object.service, method.name, level))
    }
  }
}

/** Returns a call that names a method or a version which its callee does not have, if the upgrade is the cause. */
function findMisdirected({ history, mixed }: PairedRuns, named?: string): PeerCall | undefined {
  const given = listClientCalls(history).flatMap(({ args }) => listLeaves(args))
  return listPeerCalls(mixed).find(({ from, code, to, method, outcome, trouble }) => {
    if (to === undefined || !('error' in outcome) || method !== (named ?? method)) return false
    if (trouble === 'unserved' || outcome.error === 'Retired') return isUpgraded(to.object.service)
    const { service } = from.object
    const isNewCode = (isUpgraded(service) || service.isAdded) && code === versionAt(service, service.levels.new)
    // Code that calls the method which its client names is not to blame for a generated name.
    return outcome.error === 'NoSuchMethod' && isNewCode && !given.includes(method)
  })
}

const countExtra = ({ histories }: GroupCheckInit, share: number): number =>
  Math.max(MIN_EXTRA, Math.ceil(histories * share))
const mayGoOn = (search: GroupSearch, { usedBudget }: GroupCheckInit, budget = EXTENDED_BUDGET): boolean =>
  !search.hasFailed && usedBudget() < budget

/** Takes first the scripts whose writes behave in a way that no earlier script has shown. */
async function readAcross(
  search: GroupSearch,
  explorer: Explorer,
  scripts: readonly Script[],
  init: GroupCheckInit
): Promise<void> {
  const seen = new Set<string>()
  const candidates = scripts.flatMap((explored) => {
    const writes = explorer.listUnforged(explored).filter(({ hasEffect }) => hasEffect)
    const script = toCrossScript(
      writes.map(({ call }) => call),
      explored.reads.filter((one) => !explorer.isDetail(one))
    )
    if (script === undefined) return []
    const before = seen.size
    for (const { behaviour } of writes) seen.add(behaviour)
    return [{ script, news: seen.size - before }]
  })
  const best = candidates.sort((one, other) => other.news - one.news).slice(0, countExtra(init, CROSS_SHARE))
  for (const { script } of best) if (mayGoOn(search, init)) await search.examineStored(script)
}

/** Each of the two ways to upgrade gets its share. These histories draw their own random numbers, so that their count does not change the other histories of a seed. */
async function readAroundWrites(
  search: GroupSearch,
  explorer: Explorer,
  scripts: readonly Script[],
  init: GroupCheckInit
): Promise<void> {
  const generator = new UpgradeGenerator(init.setup, new Generator(init.seed + 1), explorer, scripts)
  for (let left = 2 * countExtra(init, REREAD_SHARE); left > 0 && mayGoOn(search, init, REREAD_BUDGET); left--) {
    const history = generator.nextWithRereads()
    if (history !== undefined) await search.examine(history)
  }
}

/** Runs after the other histories, so that a fault is reported with small values if possible. */
async function tryLargeValues(
  search: GroupSearch,
  explorer: Explorer,
  draws: Generator,
  init: GroupCheckInit
): Promise<void> {
  const count = countExtra(init, LARGE_SHARE)
  const scripts: Script[] = []
  for (let made = 0; made < count && mayGoOn(search, init); made++) {
    const script = await explorer.generate(made % 2 === 0 ? 'old' : 'new', true)
    if (script?.calls.some(({ call }) => call.isLarge) === true) scripts.push(script)
  }
  await readAcross(search, explorer, scripts, init)
  const generator = new UpgradeGenerator(init.setup, draws, explorer, scripts)
  // Generating a history costs next to nothing, and many of them end before the large call.
  const histories = Array.from({ length: 10 * count }, () => generator.next()).filter((one) => one !== undefined)
  const large = histories.filter((one) => listClientCalls(one).some(({ isLarge }) => isLarge))
  for (const history of large.slice(0, count)) if (mayGoOn(search, init)) await search.examine(history)
}

/** These values may be too large for correct code too. They get a budget of their own, since slow code has used up the rest. */
async function tryUnusualValues(search: GroupSearch, generator: UpgradeGenerator, init: GroupCheckInit): Promise<void> {
  const draws = new Generator(init.seed + 3)
  for (const vary of [withOddNumbers, withUnusualContents]) {
    const budget = init.usedBudget() + UNUSUAL_SHARE / 2
    for (let left = countExtra(init, UNUSUAL_SHARE); left > 0 && mayGoOn(search, init, budget); left--) {
      const history = generator.next()
      const varied = history && vary(history, draws)
      if (varied !== undefined) await search.examine(varied)
    }
  }
}

const isOffered = (explorer: Explorer, call: ClientCall): boolean =>
  !explorer.isDetail(call) && !explorer.obstacles.has(titleOf(call.object.service, call.method.name, call.level))

/** A new field may be set only at the end of a long chain of calls, which no script reaches. */
async function tryFormsOnLong(search: GroupSearch, explorer: Explorer, init: GroupCheckInit): Promise<void> {
  const generator = new LongGenerator(init.setup, new Generator(init.seed + 5), explorer)
  const budget = init.usedBudget() + FORMS_SHARE
  for (let left = Math.ceil(init.histories * FORMS_SHARE); left > 0 && mayGoOn(search, init, budget); left--)
    await search.examineEntries(await generator.writeEntries((call) => isOffered(explorer, call)), 'new')
}

/** @returns a function that examines long histories, with a share of the histories and a budget of their own */
function prepareLong(search: GroupSearch, explorer: Explorer, init: GroupCheckInit) {
  const draws = new Generator(init.seed + 4)
  const generator = new LongGenerator(init.setup, draws, explorer)
  const hasInvariants = init.setup.objects.some(({ service }) => service.invariants.old.length > 0)
  const isCallable = (call: ClientCall): boolean => isOffered(explorer, call)
  const isCompared = (call: ClientCall): boolean =>
    isCallable(call) && !call.object.service.changes.has(call.method.name)
  const generate = async (isUnusual: boolean): Promise<GroupHistory[]> => {
    // After a declared change, only the invariants can be compared.
    const compared = hasInvariants && draws.chance(0.7) ? [] : await generator.next('old', isCompared, isUnusual)
    return compared.length === 0 && hasInvariants ? await generator.next('old', isCallable, isUnusual) : compared
  }
  return (share: number, budget: number, isUnusual = false): Promise<void> => {
    const limit = init.usedBudget() + budget
    return search.examineLong(
      () => generate(isUnusual),
      Math.ceil(init.histories * share),
      () => mayGoOn(search, init, limit)
    )
  }
}

export async function checkGroup(init: GroupCheckInit): Promise<GroupReport> {
  const { setup, usedBudget, progress } = init
  const histories = Math.ceil(init.histories * SHORT_SHARE)
  const draws = new Generator(init.seed)
  const explorer = new Explorer(setup, draws, init.excluded)
  const scripts = await explore(explorer, init)
  const generator = new UpgradeGenerator(setup, draws, explorer, scripts)
  const races = new RaceGenerator(setup, new Generator(init.seed + 2), explorer, scripts)
  const search = new GroupSearch(setup, draws)
  search.reportHangs(explorer)
  const tryLong = prepareLong(search, explorer, init)
  await tryLong(LONG_SHARE, 0.3)
  await tryFormsOnLong(search, explorer, init)
  for (let made = 0; made < histories && !search.hasFailed; made++) {
    const history = generator.next()
    if (history === undefined) break
    if (usedBudget() >= 1) {
      if (made < histories * NOTABLE_SHARE)
        search.gaps.add(`${histories - made} of ${histories} histories of the group, because the calls are slow`)
      break
    }
    await search.examine(history)
    const race = made % HISTORIES_PER_RACE === 0 && !search.hasFailed ? races.nextToCompare() : undefined
    if (race !== undefined) await search.examine(race)
    progress(EXPLORATION_SHARE + (made / histories) * (1 - EXPLORATION_SHARE))
  }
  for (const [method, { text }] of explorer.obstacles) search.gaps.add(`${method} in a group, because ${text}`)
  if (scripts.length === 0 && explorer.failure !== undefined)
    search.gaps.add(`the group, because it does not run here: ${explorer.failure.text}`)
  await readAcross(search, explorer, scripts, init)
  await readAroundWrites(search, explorer, scripts, init)
  // The check of a single peer takes the samples for ordinary arguments.
  const samples = new Map([...explorer.samples].map(([method, some]) => [method, [...some]]))
  if (init.beginLarge !== undefined) {
    init.beginLarge()
    await tryLargeValues(search, explorer, draws, init)
    await tryUnusualValues(search, generator, init)
    await tryLong(UNUSUAL_LONG_SHARE, 0.05, true)
  }
  const traffic = [...search.traffic].sort().map(([, one]) => ({ ...one, methods: one.methods.sort() }))
  const { findings, compared, intended } = search
  return {
    peers: new Set(setup.objects.map(({ peer }) => peer)).size,
    histories: search.histories,
    events: [...search.events].sort(),
    traffic,
    newFields: [...search.newFields].sort(),
    gaps: [...search.gaps],
    ...{ findings, compared, intended, samples }
  }
}
