/** `scripts/demo`: arguments, signals, exit code; when it ends, all that it started and wrote is gone. */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Demonstration } from './demo.ts'
import { type Options, readOptions, USAGE } from './options.ts'
import { reportOf, reportText } from './report.ts'
import { playShows } from './schedules/shows.ts'

/** The whole demo, until its report; several times what it takes on two cores that do nothing else. */
const BOUND_MS = 180_000
const BOUND_MS_FOR_EACH_PEER = 12_000

async function main(options: Options): Promise<number> {
  const directory = await mkdtemp(join(tmpdir(), 'upstart-demo-'))
  const interrupted = new Promise<NodeJS.Signals>((resolve) => {
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, resolve)
  })
  try {
    const { shows } = options
    return await (shows === null
      ? underLoad(directory, options, interrupted)
      : schedules(directory, { ...options, shows }, interrupted))
  } finally {
    if (options.keep) process.stderr.write(`the peers' directories and logs are in ${directory}\n`)
    else await rm(directory, { recursive: true, force: true })
  }
}

async function schedules(
  directory: string,
  { json, peers, shows }: Options & { shows: string[] },
  interrupted: Promise<NodeJS.Signals>
): Promise<number> {
  const ended = interrupted.then((signal): never => {
    throw new Error(`interrupted by ${signal}`)
  })
  const shown = await Promise.race([playShows(directory, peers, shows), ended])
  const odd = shown.filter((one) => !one.held).map(({ name }) => name)
  const held = odd.length === 0
  process.stdout.write(`\n ${held ? 'all checks passed' : `some checks FAILED: ${odd.join(', ')}`}\n`)
  if (json) process.stdout.write(`${JSON.stringify({ held, peers, shown })}\n`)
  return held ? 0 : 1
}

async function underLoad(
  directory: string,
  { once, json, peers, keys, chaos }: Options,
  interrupted: Promise<NodeJS.Signals>
): Promise<number> {
  const demonstration = new Demonstration({ directory, peers, keys, json, chaos })
  const { screen, operator } = demonstration
  try {
    const run = demonstration.run(BOUND_MS + BOUND_MS_FOR_EACH_PEER * peers)
    const findings = await Promise.race([run, interrupted])
    if (typeof findings === 'string') {
      screen.end(`interrupted by ${findings}`)
      return 1
    }
    const report = reportOf(findings)
    screen.end(reportText(findings, report, screen.paint))
    if (!once) process.stdout.write(invitation(operator.root, demonstration.daemons.all[0]!.addresses[0]!))
    if (json) process.stdout.write(`${JSON.stringify(report)}\n`)
    if (!once) await interrupted
    return report.held ? 0 : 1
  } catch (error) {
    screen.end(`${(error as Error).message}`)
    for (const warning of demonstration.daemons.warnings().slice(-20)) process.stderr.write(`${warning}\n`)
    return 1
  } finally {
    await demonstration.end()
  }
}

const invitation = (root: string, address: string): string => `
 The fleet keeps running until you press Ctrl-C. In another terminal:

   export PATH="$PWD/node_modules/.bin:$PATH"
   export UPSTART_ROOT=${root}
   export UPSTART_PEER=${address}
   upstart status --watch
   upstart call KV2 get default key-00000 --at 2 --group shop
   upstart call KV get key-00000 --at 1 --group shop

`

try {
  const options = readOptions(process.argv.slice(2))
  if (options === null) process.stdout.write(USAGE)
  process.exit(options === null ? 0 : await main(options))
} catch (error) {
  process.stderr.write(`scripts/demo: ${(error as Error).message}\n`)
  process.exit(2)
}
