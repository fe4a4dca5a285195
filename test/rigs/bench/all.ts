/**
 * `scripts/bench all [NAME …]` runs the demo and most benchmarks, one after another. It takes about an
 * hour, and needs an otherwise idle machine with 30 GB in /var/tmp. The output is Markdown: the date, commit and machine, followed by each command
 * and its output.
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpus, loadavg, totalmem } from 'node:os'
import { join } from 'node:path'

const ROOT = join(import.meta.dirname, '../../..')
const COMMANDS: readonly { name: string; command: string }[] = [
  { name: 'demo', command: 'scripts/demo --once' },
  { name: 'calls', command: 'scripts/bench calls --minutes 4' },
  { name: 'http', command: 'scripts/bench http --minutes 2' },
  { name: 'bundles', command: 'scripts/bench bundles --rounds 2' },
  { name: 'downloads', command: 'scripts/bench downloads --tcp bbr' },
  { name: 'deploy', command: 'scripts/bench deploy' },
  { name: 'backups', command: 'scripts/bench backups' },
  { name: 'releases', command: 'scripts/bench releases' },
  { name: 'years', command: 'scripts/bench years' },
  { name: 'offline', command: 'scripts/bench offline' },
  { name: 'lines', command: 'scripts/bench lines --only simulated --peers 100 --mib 16' },
  { name: 'real-lines', command: 'scripts/bench lines --only real --speeds 1000,10000' },
  { name: 'sim', command: 'scripts/bench sim 1000 10000 100000' },
  { name: 'idle', command: 'scripts/bench idle' },
  { name: 'restart', command: 'scripts/bench restart' },
  { name: 'waiters', command: 'scripts/bench waiters' },
  { name: 'sqlite', command: 'scripts/bench sqlite' },
  { name: 'comparison', command: 'scripts/bench comparison' },
  { name: 'migration', command: 'scripts/bench migration' },
  { name: 'rehearsal', command: 'scripts/bench rehearsal' },
  { name: 'crowd', command: 'scripts/bench crowd --peers 100 --processes 2 --settle 45 --idle 20' }
]
/** Above this load average, other programs are using the CPUs, so absolute figures mean little. */
const BUSY = 0.5

const chosen = process.argv.slice(2)
const unknown = chosen.filter((name) => !COMMANDS.some((one) => one.name === name))
if (unknown.length > 0) {
  process.stderr.write(`unknown: ${unknown.join(', ')}; names: ${COMMANDS.map(({ name }) => name).join(' ')}\n`)
  process.exit(2)
}

async function run(command: string): Promise<{ code: number | null; text: string }> {
  const child = spawn('sh', ['-c', command], { cwd: ROOT, stdio: ['ignore', 'pipe', 'inherit'] })
  let text = ''
  child.stdout.setEncoding('utf8').on('data', (part: string) => {
    text += part
  })
  const [code] = (await once(child, 'close')) as [number | null]
  return { code, text }
}

const commit = execFileSync('git', ['describe', '--always', '--dirty'], { cwd: ROOT, encoding: 'utf8' }).trim()
const [load] = loadavg()
const [processor] = cpus()
process.stdout.write(
  `${new Date().toISOString().slice(0, 10)}, commit ${commit}, ${cpus().length} × ${processor?.model ?? 'unknown CPU'}, ` +
    `${Math.round(totalmem() / 2 ** 30)} GB, node ${process.version}\n`
)
if (load! > BUSY) process.stdout.write(`The load average was ${load!.toFixed(1)} at the start: other programs ran.\n`)
let failed = 0
for (const { name, command } of COMMANDS) {
  if (chosen.length > 0 && !chosen.includes(name)) continue
  const began = performance.now()
  const { code, text } = await run(command)
  const seconds = Math.round((performance.now() - began) / 1000)
  if (code !== 0) failed += 1
  process.stdout.write(`\n## ${command}\n\n${text.trim()}\n\n${seconds} s${code === 0 ? '' : `, exit code ${code}`}\n`)
}
process.exitCode = failed === 0 ? 0 : 1
