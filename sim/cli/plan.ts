/** Expands the seeds, sweeps and comparisons on a command line into a list of runs. */

import { basename, extname, resolve } from 'node:path'
import { Refusal } from '../../src/errors.ts'
import { DEFAULT_LIMITS } from '../../src/overlay/protocol/peer-defaults.ts'
import { unknownPeers } from '../../src/schedule/limits-of-schedules.ts'
import { PEER_LABEL } from '../../src/schedule/peer-label.ts'
import { combinedCondition, conditionsOf } from '../../src/schedule/schedule.ts'
import { peerName, realVersion } from '../names.ts'
import { findMissingLabels } from '../network/service-hosts.ts'
import { type Estimate, estimateRun } from '../runs/estimate.ts'
import { identifyInputs, MAX_RUNS, RANDOM_INPUTS } from '../runs/identity.ts'
import type { Task, Variant } from '../runs/outcome.ts'
import { isUpgrade, type Scenario, schedulesOf } from '../scenario.ts'
import { compile } from '../scenario-file/compile.ts'
import {
  type ComparedSchedule,
  type Loaded,
  loadScenario,
  loadSchedule,
  withFieldPositions
} from '../scenario-file/files.ts'
import type { PeerList } from '../scenario-file/inventory.ts'
import { simple } from '../scenario-file/inventory-cells.ts'
import { labelsNamedIn } from '../scenario-file/inventory-fleet.ts'
import { arePeerNumbers } from '../scenario-file/outages.ts'
import { TableReader } from '../scenario-file/table-reader.ts'
import { type Override, parseOverride } from '../scenario-file/yaml-parser.ts'

/** The maximum number of columns that a warning lists. */
const MAX_NAMED = 8

export interface PlanOptions {
  peers?: number
  groups?: number
  seed: number
  seeds: number
  jobs: number
  shard?: string
  faults: boolean
  idle?: number
  duration?: string
  schedule?: string
  upgrade?: string
  rehearsal?: string
  transformMs?: number
  set: [path: string, value: string][]
  sweep: [path: string, values: string[]][]
  compare?: string[]
}

/** The override of a compared schedule brings the code of its custom conditions, if the schedule comes from an upgrade file. */
type AxisOverride = Override & Pick<ComparedSchedule, 'code'>
type Axis = { key: string; values: { label: string; overrides: AxisOverride[] }[] }

/** Converts command-line options into overrides of scenario fields. */
function collectOverrides(options: PlanOptions): Override[] {
  const { peers, groups, idle, duration, schedule, upgrade, rehearsal, transformMs } = options
  const given: [string, string, unknown][] = [
    ['--peers', 'peers', peers],
    ['--groups', 'groups.size', groups],
    ['--idle', 'idle', idle === undefined ? undefined : `${idle}m`],
    ['--duration', 'duration', duration],
    ['--upgrade', 'upgrades.last.file', upgrade === undefined ? undefined : resolve(upgrade)],
    ['--transform-ms', 'upgrades.last.transform', transformMs === undefined ? undefined : around(transformMs)],
    ['--rehearsal', 'upgrades.last.transform', rehearsal === undefined ? undefined : { rehearsal: resolve(rehearsal) }]
  ]
  const flags = given.flatMap(([flag, path, value]) =>
    value === undefined ? [] : [{ option: `${flag} ${typeof value === 'object' ? '' : value}`.trim(), path, value }]
  )
  const written = options.set.map(([path, value]) => parseOverride('--set', path, value))
  const named =
    schedule === undefined
      ? []
      : [{ ...parseOverride('--schedule', 'upgrades.last.schedule', schedule), option: `--schedule ${schedule}` }]
  return [...flags, ...named, ...written]
}

const around = (ms: number) => [`${ms * 0.75}ms`, `${ms * 1.25}ms`]

/** Returns the release to which all compared schedules apply, unless the scenario has a service of its own. */
async function chooseRelease(
  scenario: string | undefined,
  options: PlanOptions,
  compared: readonly ComparedSchedule[],
  tables: TableReader
): Promise<string | undefined> {
  const release = compared.find(({ file }) => file !== undefined)?.file
  if (release === undefined) return undefined
  const { classes, servers, upgrades } = (await loadScenario(scenario, collectOverrides(options), undefined, tables))
    .document
  const hasService = [classes, servers, ...upgrades.map(({ file }) => file)].some((one) => one !== undefined)
  return hasService ? undefined : release
}

async function loadAxes(scenario: string | undefined, options: PlanOptions, tables: TableReader): Promise<Axis[]> {
  const { sweep, compare } = options
  const axes: Axis[] = sweep.map(([key, values]) => ({
    key,
    values: values.map((value) => ({ label: value, overrides: [parseOverride('--sweep', key, value)] }))
  }))
  if (compare !== undefined) {
    const path = 'upgrades.last.schedule'
    const compared = await Promise.all(compare.map(loadSchedule))
    const release = await chooseRelease(scenario, options, compared, tables)
    const values = compare.map((label, at) => {
      const { schedule, code, warnings } = compared[at]!
      const option = `--compare ${label}`
      const packed = release === undefined ? [] : [{ option, path: 'upgrades.last.file', value: release }]
      return { label: labelOf(label), overrides: [...packed, { option, path, value: schedule, code, warnings }] }
    })
    axes.push({ key: 'schedule', values })
  }
  return axes
}

/** Returns the label of a schedule. A file is labelled by its base name, because its path differs between machines. */
const labelOf = (written: string): string =>
  /\.(upgrade|ya?ml)$/.test(written) ? basename(written, extname(written)) : written

/** Returns all combinations of one value from each axis. The last axis varies fastest. */
function combinations(axes: readonly Axis[]): { variant: Variant; overrides: AxisOverride[] }[] {
  return axes.reduce<{ variant: Variant; overrides: AxisOverride[] }[]>(
    (all, { key, values }) =>
      all.flatMap(({ variant, overrides }) =>
        values.map(({ label, overrides: own }) => ({
          variant: { ...variant, [key]: label },
          overrides: [...overrides, ...own]
        }))
      ),
    [{ variant: {}, overrides: [] }]
  )
}

export interface RunPlan {
  tasks: Task[]
  /** One estimate per task. The array is empty for random scenarios, which are always small. */
  estimates: Estimate[]
  /** The description of the scenario, for the report. */
  description: string
  /** Warnings about settings that are probably mistakes. */
  notes: string[]
  inputs?: Loaded['inputs']
}

const schedulesIn = (actions: Scenario['actions']) => actions.filter(isUpgrade).flatMap(schedulesOf)

/** Warns about schedules that select peers by a label that no simulated peer has (S47). */
function labelNotes({ labels, places, regions, inventory, actions }: Scenario, columns: readonly string[]): string[] {
  const values = Object.entries(labels).flatMap(([label, shares]) =>
    Object.keys(shares).map((one) => ({ [label]: one }))
  )
  const listed = inventory?.rows.map((one) => one.labels) ?? []
  const named = [...values, ...listed, ...(places?.names ?? regions).map((region) => ({ region }))]
  // Peers get only the inventory labels that the scenario refers to, so add the remaining columns here.
  const others = columns.filter((column) => !named.some((one) => column in one)).map((column) => ({ [column]: '' }))
  const known = [...named, ...others, { [PEER_LABEL]: peerName(0) }]
  const found = schedulesIn(actions).flatMap((schedule) => unknownPeers(schedule, known))
  return found.map((one) => `${one}; check "labels" in the scenario`)
}

/**
 * Warns if the inventory lists several versions. All simulated peers start on the same version. To model peers that lag behind,
 * the scenario needs an earlier upgrade that those peers are still waiting for.
 */
function versionNotes({ versions = [] }: Partial<PeerList>, { actions }: Scenario): string[] {
  if (versions.length === 0 || labelsNamedIn(actions).has('version')) return []
  const old = versions[0]!
  const next = versions[1]!
  const model = `{ byLabel: [version, { ${next}: immediately, ${old}: { after: { delay: 1h } } }] }`
  return [
    `the peers in the inventory run versions ${versions.join(', ')}, but simulated peers all start on the same version; to model this, add an initial upgrade with the schedule ${model}`
  ]
}

/** Warns if a field names a version whose file has another number, and if a file replaces none of the scenario's upgrades. */
function numberNotes({ document, enclosed }: Loaded, { versionNumbers = [], actions }: Scenario): string[] {
  const { operator, upgrades, calls } = document
  const commanded = operator.map((one) => ('version' in one ? one.version : undefined))
  const named = [...commanded, ...upgrades.map(({ replaces }) => replaces), calls.version].flatMap((one) => one ?? [])
  const notes = named
    .filter((version) => realVersion(versionNumbers, version) !== version)
    .map(
      (version) =>
        `a scenario counts its versions from 1, so its version ${version} is version ${realVersion(versionNumbers, version)} in the report`
    )
  for (const [at, { file }] of upgrades.entries()) {
    if (file === undefined || enclosed.upgrades[file]!.replaces === undefined) continue
    if (!('replaces' in actions[at + 1]!))
      notes.push(`${file} replaces a version that the scenario lacks; add the file of that version`)
  }
  return notes
}

/** Warns about unused inventory columns, which the user may have expected to have an effect. */
function columnNotes({ labels = [] }: Partial<PeerList>, compiled: Scenario, document: unknown): string[] {
  const used = new Set([...labelsNamedIn([compiled.actions, document])].map(simple))
  const idle = labels.filter((one) => !used.has(simple(one)))
  if (idle.length === 0) return []
  const named = `${idle.slice(0, MAX_NAMED).join(', ')}${idle.length > MAX_NAMED ? ' …' : ''}`
  return [
    `these inventory columns are treated as labels, but the scenario does not use them: ${named} (see docs/reference/simulator.md, "Your fleet")`
  ]
}

/** Warns if a schedule's constraints allow more members to be down than `groups` does. The constraints override that limit. */
function limitNotes({ groupSize, unavailable }: Scenario, plain: unknown): string[] {
  const written = (plain as { groups?: { unavailable?: number } }).groups?.unavailable
  if (groupSize === 0 || written === undefined || unavailable <= written) return []
  const down = unavailable < groupSize ? unavailable : 'all'
  const fix = `add { rolling: { by: group, unavailable: ${written} } } to the constraints`
  return [
    `a schedule's constraints allow ${down} members of a group to be down, although "groups" allows only ${written}; ${fix}`
  ]
}

/** Warns about a window in UTC when the peers are in another time zone. Real peers also default to UTC. */
function windowNotes({ timezones: { zones, otherwise }, inventory, actions }: Scenario): string[] {
  const listed = inventory?.rows.flatMap(({ timezone }) => timezone ?? []) ?? []
  const local = [...Object.values(zones), otherwise, ...listed].find((one) => one !== 'UTC')
  const found = schedulesIn(actions)
    .flatMap((schedule) => [...conditionsOf(combinedCondition(schedule))])
    .find((one) => one.kind === 'window' && one.timezone === 'UTC')
  if (local === undefined || found?.kind !== 'window') return []
  return [`the window "${found.cron}" uses UTC, not ${local}; to use local time, add timezone: ${local} to the window`]
}

/** Warns about settings with which an experiment would not measure what it seems to measure. */
function experimentNotes(
  { enclosed: { outages, inventory } }: Loaded,
  { limits, topology, start, peers, faults }: Scenario
): string[] {
  const notes: string[] = []
  const { degree, degreeMax } = { ...DEFAULT_LIMITS, ...limits }
  if (degree > degreeMax)
    notes.push(`peers seek ${degree} neighbours, but refuse more than ${degreeMax}; raise limits.degreeMax too`)
  if (topology === 'scale-free' && start === 'formed')
    notes.push('"scale-free" shapes only how peers join, but this fleet starts formed; add "start: 1s"')
  if (outages === undefined) return notes
  const isNumbered = inventory === undefined && [...outages.keys()].every((host) => /^\d+$/.test(host))
  if (isNumbered && !arePeerNumbers([...outages.keys()], peers))
    notes.push(`the trace's hosts are assigned to random peers, because peers are numbered 0 to ${peers - 1}`)
  if (outages.size > peers)
    notes.push(`only ${peers} of the trace's ${outages.size} hosts are simulated, and every peer follows one of them`)
  if (!faults.some((fault) => 'isTraced' in fault))
    notes.push('no outage of the trace falls into the run; check "startsAt" and "outages.until"')
  return notes
}

/** A service without hosts would look perfectly available. Each seed draws its own labels. @throws Refusal Usage */
function checkHosts(scenario: Scenario): void {
  for (const lineage of scenario.lineages) {
    const labels = findMissingLabels(scenario, lineage)
    if (labels === undefined) continue
    const problem = `with seed ${scenario.seed}, no simulated peer hosts ${lineage}, whose schedule selects peers by ${[...new Set(labels)].join(', ')}`
    throw new Refusal('Usage', problem, { fix: 'give more peers these "labels" in the scenario' })
  }
}

/** Loads and validates all inputs before the first run begins. @throws Refusal */
export async function planRuns(
  scenario: string | undefined,
  options: PlanOptions,
  commit: string,
  tables = new TableReader()
): Promise<RunPlan> {
  const seeds = Array.from({ length: options.seeds }, (_, index) => options.seed + index)
  if (options.faults) {
    const flags = ['groups', 'idle', 'duration', 'schedule', 'upgrade', 'rehearsal', 'transformMs', 'compare'] as const
    const idle =
      flags.find((name) => options[name] !== undefined) ??
      (options.set.length + options.sweep.length > 0 ? 'set' : undefined)
    if (scenario !== undefined || idle !== undefined)
      throw new Refusal(
        'Usage',
        `--faults generates the whole scenario from the seed; remove ${scenario ?? `--${idle}`}`
      )
    const task = {
      variant: {},
      commit,
      scenario: 'faults',
      faults: true as const,
      peers: options.peers,
      inputs: RANDOM_INPUTS
    }
    const tasks = seeds.map((seed, index) => ({ ...task, seed, run: { number: index + 1, of: seeds.length } }))
    return { tasks, estimates: [], description: 'Each scenario is generated at random from its seed.', notes: [] }
  }
  const variants = combinations(await loadAxes(scenario, options, tables))
  if (variants.length * seeds.length > MAX_RUNS)
    throw new Refusal(
      'Usage',
      `${variants.length} variants with ${seeds.length} seeds each exceed the limit of ${MAX_RUNS} runs`,
      { fix: 'lower --seeds, or sweep fewer values' }
    )
  const flags = collectOverrides(options)
  const tasks: Task[] = []
  const estimates: Estimate[] = []
  const notes = new Set<string>()
  const inputs: Loaded['inputs'] = {}
  let description = ''
  for (const { variant, overrides } of variants) {
    const code = overrides.find((one) => one.code !== undefined)?.code
    const loaded: Loaded = await loadScenario(scenario, [...flags, ...overrides], code, tables)
    const { name, document, enclosed } = loaded
    const compiled = withFieldPositions(loaded, () => compile(document, enclosed, options.seed))
    const columns = enclosed.inventory?.labels ?? []
    const inventory = enclosed.inventory ?? {}
    const limits = [
      ...loaded.text.warnings,
      ...experimentNotes(loaded, compiled),
      ...limitNotes(compiled, loaded.text.plain),
      ...numberNotes(loaded, compiled),
      ...versionNotes(inventory, compiled),
      ...columnNotes(inventory, compiled, document)
    ]
    const warnings = [...labelNotes(compiled, columns), ...limits, ...windowNotes(compiled)]
    for (const note of warnings) notes.add(note)
    const estimate = estimateRun(compiled)
    const identity = identifyInputs(loaded)
    description = document.description
    Object.assign(inputs, loaded.inputs)
    for (const seed of seeds) {
      checkHosts({ ...compiled, seed })
      const run = { number: tasks.length + 1, of: variants.length * seeds.length }
      tasks.push({ variant, seed, commit, scenario: name, run, document, enclosed, warnings, inputs: identity })
      estimates.push(estimate)
    }
  }
  return { tasks, estimates, description, notes: [...notes], inputs }
}
