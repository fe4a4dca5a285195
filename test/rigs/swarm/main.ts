/**
 * The command line for randomised testing. It generates scenarios from seeds and runs them. A scenario that
 * violates a rule is shrunk to the actions and faults that are needed to reproduce the violation.
 */

import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Command, Option } from 'commander'
import { whole } from '../../../sim/cli/command-line.ts'
import { type Result, run } from '../../../sim/fleet/simulator.ts'
import { drawScenario, freshSeed } from '../../../sim/random/scenario.ts'
import { drawServerScenario } from '../../../sim/random/servers.ts'
import { readCommit } from '../../../sim/runs/git-commit.ts'
import type { Outcome } from '../../../sim/runs/outcome.ts'
import { performAll } from '../../../sim/runs/parallel-runs.ts'
import { createProgressDisplay } from '../../../sim/runs/progress.ts'
import type { Scenario } from '../../../sim/scenario.ts'
import { readReplay, writeReplay } from '../../../sim/swarm/replay-file.ts'
import { simplifyScenario } from '../../../sim/swarm/shrink.ts'
import { shrink } from '../../../sim/swarm/shrinker.ts'
import { Refusal } from '../../../src/errors.ts'

interface Options {
  seed?: number
  seeds: number
  jobs: number
  peers?: number
  shrink: number
  out: string
  replay?: string
  first: boolean
  servers: boolean
  operator?: boolean
  application?: boolean
  trace: boolean
}

/** The number of stretches in each run that are checked for missed change notifications (SPEC M76). */
const RECHECKS = 3

/** The maximum number of failures to shrink. When there are many failures, they usually have only a few distinct causes. */
const MAX_SHRUNK = 3

const program = new Command('scripts/swarm')
  .description('simulate random scenarios, and check the invariants after every event')
  .option('--seed <n>', 'first seed (default: derived from the current time)', whole)
  .option('--seeds <n>', 'number of seeds', whole, 100)
  .option('--jobs <n>', 'number of runs to execute in parallel', whole, 2)
  .option('--peers <n>', 'number of peers, rounded to whole groups (default: random)', whole)
  .option('--servers', 'turn the classes of each scenario into clusters of servers', false)
  .addOption(
    new Option(
      '--operator',
      'play episodes, in which a random operator works on a server with lasting quirks'
    ).conflicts(['servers', 'peers', 'replay', 'out'])
  )
  .addOption(
    new Option(
      '--application',
      'play episodes, in which an application gets releases while its hosts are switched off and on'
    ).conflicts(['operator', 'servers', 'peers', 'replay', 'out'])
  )
  .option('--trace', 'with --operator or --application, print every event that leads to a failure', false)
  .option(
    '--shrink <n>',
    'maximum number of runs to spend on shrinking a failing scenario, or 0 to skip shrinking',
    whole,
    150
  )
  .option('--out <directory>', 'directory in which failing scenarios are saved', join(tmpdir(), 'upstart-swarm'))
  .option('--replay <file>', 'rerun a saved scenario')
  .option('--first', 'stop at the first failing seed and print it as JSON, or print null if no seed fails', false)

const draw = (seed: number, { peers, servers }: Options): Scenario =>
  (servers ? drawServerScenario : drawScenario)(seed, peers).scenario

const modeOf = (options: Options) => (['application', 'operator'] as const).find((mode) => options[mode])

/** Only episodes need the daemon's code. */
const importSearch = () => import('./search.ts')

function report(title: string, commit: string, { violations, stuck }: Pick<Result, 'violations' | 'stuck'>): void {
  for (const one of violations) {
    console.log(`FAILED ${title} commit ${commit}: ${one.rule} at ${one.atMs.toFixed(1)} ms, ${one.peer}: ${one.text}`)
    for (const line of one.history) console.log(`    ${line}`)
  }
  for (const { peer, why } of stuck.slice(0, 8)) console.log(`    stuck: ${peer}: ${why}`)
}

async function reduce(outcome: Outcome, options: Options): Promise<void> {
  const { shrink: runs, out } = options
  const { seed, commit, violations } = outcome
  const { rule } = violations[0]!
  const scenario = draw(seed, options)
  const breaksRule = (candidate: Scenario) => run(candidate, { rechecks: RECHECKS }).violations[0]?.rule === rule
  const small = await shrink(scenario, simplifyScenario, breaksRule, runs)
  const result = run(small.best, { rechecks: RECHECKS })
  // Keep the full duration. A run that was cut off at the violation could never converge, so its replay would fail even after
  // the bug is fixed.
  const file = await writeReplay(out, { rule, commit, scenario: small.best })
  const { actions, faults } = small.best
  console.log(
    `reduced in ${small.runs} runs to ${small.best.peers} peers, ${actions.length} of ${scenario.actions.length} actions, ${faults.length} of ${scenario.faults.length} faults:`
  )
  for (const one of [...actions, ...faults].sort((a, b) => a.atMs - b.atMs)) console.log(`  ${JSON.stringify(one)}`)
  report(`reduced seed ${seed}`, commit, result)
  console.log(`to reproduce the failure, run scripts/swarm --replay ${file}`)
}

async function replay(file: string): Promise<boolean> {
  const { rule, commit, scenario } = await readReplay(file)
  const result = run(scenario, { commit: readCommit(), rechecks: RECHECKS })
  if (result.violations.length === 0)
    console.log(
      `seed ${scenario.seed}: no violation at commit ${result.commit}; the scenario violated ${rule} at commit ${commit}`
    )
  else report(`${file} (seed ${scenario.seed})`, result.commit, result)
  return result.violations.length > 0
}

async function sweep(options: Options): Promise<boolean> {
  const { seed = freshSeed(Date.now()), seeds, jobs, peers, servers } = options
  const mode = modeOf(options)
  if (mode !== undefined) return await (await importSearch()).searchEpisodes(mode, { ...options, seed })
  const commit = readCommit()
  const task = { variant: {}, commit, scenario: 'faults', faults: true as const, peers, servers, rechecks: RECHECKS }
  const tasks = Array.from({ length: seeds }, (_, index) => ({ ...task, seed: seed + index }))
  console.log(`seeds ${seed} to ${seed + seeds - 1}, commit ${commit}`)
  const display = createProgressDisplay(process.stderr, tasks.length)
  const failed: Outcome[] = []
  let events = 0
  const before = process.cpuUsage()
  const begunMs = performance.now()
  await performAll(tasks, jobs, {
    progress: display.progress,
    run: ({ outcome }, index) => {
      display.ended(index)
      events += outcome.events
      if (outcome.violations.length === 0) return
      failed.push(outcome)
      display.done()
      const { violations, stuck } = outcome
      report(`seed ${outcome.seed}`, commit, { violations, stuck: stuck.first })
    }
  })
  display.done()
  const { user, system } = process.cpuUsage(before)
  const seconds = (ms: number) => `${(ms / 1000).toFixed(1)} s`
  const took = `${events} events in ${seconds(performance.now() - begunMs)}, ${seconds((user + system) / 1000)} of CPU time`
  console.log(`${seeds - failed.length} of ${seeds} seeds passed; ${took}`)
  if (options.shrink > 0) for (const outcome of failed.slice(0, MAX_SHRUNK)) await reduce(outcome, options)
  return failed.length > 0
}

/** What `--first` prints. */
export interface FirstFailure {
  /** The number of seeds that were run, including the seed that failed. */
  seeds: number
  seed: number
  rule: string
  text: string
}

async function findFirst(options: Options): Promise<FirstFailure | null> {
  const { seed = freshSeed(Date.now()), seeds } = options
  const mode = modeOf(options)
  if (mode !== undefined) {
    const found = await (await importSearch()).findFirstFailure(mode, seed, seeds)
    return found === undefined
      ? null
      : { seeds: found.seed - seed + 1, seed: found.seed, rule: found.rule, text: found.text }
  }
  for (let index = 0; index < seeds; index++) {
    // Disable event histories. With them, a bug that causes endless events would use unbounded memory.
    const scenario = draw(seed + index, options)
    const [first] = run({ ...scenario, history: 0 }, { rechecks: RECHECKS }).violations
    if (first !== undefined) return { seeds: index + 1, seed: seed + index, rule: first.rule, text: first.text }
  }
  return null
}

const options = program.parse().opts<Options>()
try {
  if (options.first) console.log(JSON.stringify(await findFirst(options)))
  else process.exitCode = (options.replay === undefined ? await sweep(options) : await replay(options.replay)) ? 1 : 0
} catch (error) {
  if (!(error instanceof Refusal)) throw error
  console.error(`swarm: ${error.name}: ${error.message}`)
  process.exitCode = 2
}
