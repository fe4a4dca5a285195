/** The command line of `scripts/apps queues`. */
import { writeFileSync } from 'node:fs'
import { Command, Option } from 'commander'
import { aligned } from '../../../../sim/runs/statistics.ts'
import { errorMessage } from '../../../../src/error-codes.ts'
import type { Fleet } from '../fleet.ts'
import type { Project } from '../project.ts'
import { ServiceFile } from '../service-file.ts'
import { waitFor } from '../shop/shop.ts'
import { Workspace, withWorkspaceOptions } from '../workspace.ts'
import { Broker } from './broker.ts'
import { createSource, WORKERS } from './source.ts'

const SERVICE = 'Queues'
const POLL_MS = 3_000

const command = withWorkspaceOptions(new Command('scripts/apps queues'))
  .description('stop Celery, RQ and Huey in the middle of their jobs, and exit with 1 unless each job finishes once')
  .addOption(new Option('--sandbox <kind>', "the peer's sandbox").choices(['bwrap', 'none']).default('bwrap'))
  .parse()
const { sandbox } = command.opts<{ sandbox: string }>()

/** The workers and their stop signals stay as `init` has written them. */
async function setUp(project: Project, fleet: Fleet): Promise<void> {
  await createSource(project)
  await fleet.run('init', '--app', '--one', '--service', SERVICE)
  const file = new ServiceFile(project.path('upstart-service.yaml'))
  // No worker runs in a rehearsal.
  file.set('rehearse', 'none')
  file.set('needs', { network: true })
  file.set('secrets', { file: '/etc/upstart-peer/queues.env', names: ['REDIS_URL', 'TOKEN'] })
  await fleet.start([`sandbox=${sandbox}`, 'allow=network'])
}

async function takeSteps(project: Project, fleet: Fleet, broker: Broker, faults: string[]): Promise<void> {
  const deploy = (edition: string): string[] => {
    project.commit(`Edition ${edition}`, { edition })
    return ['deploy', '--for', '10m']
  }
  const sendSecrets = (token: string): string[] => {
    const file = project.path('../secrets.env')
    writeFileSync(file, `REDIS_URL=${broker.url}\nTOKEN=${token}\n`, { mode: 0o600 })
    return ['secrets', file]
  }
  /** @param setting the edition and the token with which every worker has to finish a job afterwards */
  const take = async (args: string[], setting: string): Promise<void> => {
    console.error(`queues: ${args[0]}`)
    const { code, output } = await fleet.attempt(...args)
    if (code !== 0) throw new Error(`${args[0]} exited with ${code}: ${output}`)
    faults.push(...(output.match(/^.*was killed.*$/gm) ?? []))
    await broker.send('DEL', ...WORKERS.map((worker) => `setting:${worker}`))
    const isInForce = async () => (await broker.readEach('setting')).every((one) => one === setting)
    await waitFor(`every worker finishes a job after ${args[0]}`, isInForce, POLL_MS)
    if (new Set(await broker.readEach('name')).size < WORKERS.length)
      faults.push(`after ${args[0]}, some workers have the same host name and process id`)
  }
  await fleet.run(...sendSecrets('first-token'))
  await fleet.run(...deploy('1'))
  await take(['run', '--', 'python3', 'seed.py', ...WORKERS], '1 first-token')
  await take(deploy('2'), '2 first-token')
  await fleet.run('undo', SERVICE)
  await take(['wait', '3', '--for', '10m'], '1 first-token')
  await take(['restart', SERVICE], '1 first-token')
  await take(sendSecrets('second-token'), '1 second-token')
  await broker.send('SET', 'closing', '1')
  await waitFor('every worker begins its last job', async () => (await broker.readEach('last')).every(Boolean), POLL_MS)
  await fleet.run('fleet', 'stop')
}

/** Prints a table of the jobs, and returns what went wrong. */
async function observe(project: Project, fleet: Fleet, stack: AsyncDisposableStack): Promise<string[]> {
  const faults: string[] = []
  const broker = await Broker.start(project, stack)
  await setUp(project, fleet)
  await takeSteps(project, fleet, broker, faults).catch((error) => faults.push(errorMessage(error)))
  const rows = [['', 'jobs', 'unfinished', 'repeated']]
  for (const worker of WORKERS) {
    const begun = await broker.listJobs(worker, 'begun')
    const count = Math.max(0, ...begun)
    const unfinished = count - new Set(await broker.listJobs(worker, 'finished')).size
    const repeated = begun.length - new Set(begun).size
    rows.push([worker, ...[count, unfinished, repeated].map(String)])
    if (unfinished > 0 || repeated > 0) faults.push(`${worker} has not finished each job exactly once`)
  }
  console.log(aligned(rows))
  return faults
}

const faults = await new Workspace(command).use('queues', observe, (found) => found.length === 0)
for (const fault of faults) console.log(`WRONG: ${fault}`)
process.exitCode = faults.length === 0 ? 0 : 1
