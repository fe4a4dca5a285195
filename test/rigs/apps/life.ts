/**
 * The steps that every application goes through. The migration comes last among the releases, so that `undo` has to start the old
 * code after it.
 */
import { errorMessage } from '../../../src/error-codes.ts'
import type { Write } from './client.ts'
import type { Change, Fault } from './driver.ts'
import { explain, type Operator, SERVICE } from './operator.ts'
import { useConsole, writeDuringRelease } from './task-steps.ts'

const MAX_HALT_LINES = 12
const MAX_LINE_LENGTH = 250

interface Step {
  name: string
  /** The step whose selection includes this one. */
  follows?: string
  /** Whether requests may fail in this step. */
  isDisruptive?: true
  /** Whether the step may cut off a job. Only an application with a worker takes a step that `needsWorker`. */
  cutsJobs?: true
  needsWorker?: true
  run(operator: Operator): Promise<unknown>
  /** The part of a driver without which it leaves the step out. */
  needs?: 'furtherChanges' | 'brokenWrite'
  /** Whether only an application with `tasks` takes the step. */
  needsTasks?: true
  /** Whether the step may drop an acknowledged write. */
  givesUp?(write: Write, operator: Operator): boolean
}

async function releaseFirst(operator: Operator): Promise<void> {
  operator.release = await operator.driver.create(operator.project)
  operator.project.commit('Create the application')
  const port = await operator.setUp()
  await operator.deploy()
  await operator.startClient(port)
}

async function releaseChange(operator: Operator, change: Change, mayBeIrreversible = false): Promise<void> {
  const release = await change(operator.project)
  await operator.deploy(mayBeIrreversible)
  await operator.reviewRehearsal()
  operator.previousRelease = operator.release
  operator.release = release
}

async function restart(operator: Operator): Promise<void> {
  const exit = await operator.fleet.attempt('restart', SERVICE, '--for', '5m')
  if (exit.code !== 0) operator.note(operator.report.wrongHalts, explain(exit))
}

async function releaseFurtherChanges(operator: Operator): Promise<void> {
  for (const change of operator.driver.furtherChanges!) await releaseChange(operator, change)
}

/** @returns the lines of the halt */
async function releaseFault(operator: Operator, { addFault, cause }: Fault): Promise<string[]> {
  const { project, report } = operator
  addFault(project)
  const exit = await operator.attemptDeploy()
  if (exit.code === 0) throw new Error('"deploy" reports success for a faulty release')
  operator.note(report.rightHalts, explain(exit))
  if (!exit.output.includes(cause)) operator.note(report.faults, `the halt does not show "${cause}"`)
  const lines = exit.output.trimEnd().split('\n')
  const first = lines.findIndex((line) => line.startsWith('cause: '))
  return lines.slice(Math.max(0, first))
}

async function releaseCorrection(operator: Operator, { removeFault }: Fault): Promise<void> {
  removeFault(operator.project)
  await operator.deploy()
}

async function releaseBrokenWrite(operator: Operator): Promise<void> {
  const { driver, report } = operator
  const halt = await releaseFault(operator, driver.brokenWrite!)
  if (halt.length > MAX_HALT_LINES) operator.note(report.faults, `the halt has ${halt.length} lines`)
  const long = halt.find((line) => line.length > MAX_LINE_LENGTH)
  if (long !== undefined) operator.note(report.faults, `a line of the halt has ${long.length} characters`)
  await releaseCorrection(operator, driver.brokenWrite!)
}

async function undo(operator: Operator): Promise<void> {
  const { driver, fleet, report } = operator
  const flags = driver.isIrreversible ? ['--restore-data', '--yes'] : []
  const sent = await fleet.attempt('undo', SERVICE, ...flags, '--out', '../undo.upgrade')
  if (sent.code !== 0) return operator.note(report.wrongHalts, explain(sent))
  const { head } = await fleet.readStatus()
  const waited = await fleet.attempt('wait', String(head.version), '--for', '15m')
  if (waited.code !== 0) return operator.note(report.wrongHalts, explain(waited))
  operator.release = operator.previousRelease
}

/** A restored copy has every write that the old release acknowledged before the migration. */
function isAfterMigration({ step, release }: Write, { driver, previousRelease }: Operator): boolean {
  if (!driver.isIrreversible) return false
  return step === 'undo' || (step === 'migration' && release !== previousRelease)
}

async function backUp({ fleet }: Operator): Promise<void> {
  await fleet.run('backup', '../backup', '--data', await fleet.findData())
}

async function restore({ fleet }: Operator): Promise<void> {
  await fleet.run('fleet', 'stop')
  await fleet.run('restore', '../backup', '--data', await fleet.findData(), '--replace')
  await fleet.start()
}

const STEPS: readonly Step[] = [
  { name: 'first release', run: releaseFirst },
  { name: 'code', run: (operator) => releaseChange(operator, operator.driver.changeCode) },
  { name: 'kill', isDisruptive: true, run: ({ fleet, driver }) => fleet.kill(driver.processes) },
  {
    name: 'kill worker',
    needsWorker: true,
    cutsJobs: true,
    run: ({ fleet, driver }) => fleet.kill(driver.workerProcesses!)
  },
  { name: 'restart', run: restart },
  { name: 'console', needsTasks: true, run: useConsole },
  {
    name: 'task',
    needsTasks: true,
    run: (operator) => writeDuringRelease(operator, () => releaseChange(operator, operator.driver.tasks!.change))
  },
  { name: 'faulty release', isDisruptive: true, run: (operator) => releaseFault(operator, operator.driver) },
  { name: 'correction', follows: 'faulty release', run: (operator) => releaseCorrection(operator, operator.driver) },
  { name: 'broken write', needs: 'brokenWrite', run: releaseBrokenWrite },
  { name: 'further releases', needs: 'furtherChanges', run: releaseFurtherChanges },
  {
    name: 'migration',
    run: (operator) => releaseChange(operator, operator.driver.addMigration, operator.driver.isIrreversible)
  },
  { name: 'undo', run: undo, givesUp: isAfterMigration },
  { name: 'backup', run: backUp },
  {
    name: 'restore',
    isDisruptive: true,
    cutsJobs: true,
    run: restore,
    givesUp: ({ step }) => step === 'backup' || step === 'restore'
  }
]

/** The steps that need no other step than the first release. */
export const SINGLE_STEPS = [
  'code',
  'kill',
  'kill worker',
  'restart',
  'console',
  'task',
  'faulty release',
  'broken write',
  'further releases',
  'migration'
]

/**
 * Fills the operator's report. After each step, the expected release must serve, and must have the acknowledged writes.
 * @param only the steps to take after the first release, instead of all
 */
export async function live(
  operator: Operator,
  progress: (step: string) => void,
  only?: readonly string[]
): Promise<void> {
  const { report, driver } = operator
  const hasWorker = driver.workerProcesses !== undefined
  try {
    for (const step of STEPS) {
      if (step !== STEPS[0] && only?.includes(step.follows ?? step.name) === false) continue
      if (step.needsTasks && operator.driver.tasks === undefined) continue
      if (step.needsWorker && !hasWorker) continue
      if (step.needs !== undefined && driver[step.needs] === undefined) continue
      progress(step.name)
      operator.begin(step.name)
      if (step.isDisruptive) report.disruptive.add(step.name)
      await step.run(operator)
      await operator.awaitService()
      await operator.audit((write) => step.givesUp?.(write, operator) === true)
      if (hasWorker) await operator.auditJobs(step.cutsJobs === true)
    }
  } catch (error) {
    operator.note(report.faults, `the life stopped here: ${errorMessage(error)}`)
  }
  await operator.finish()
}
