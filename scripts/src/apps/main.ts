/** The command line of `scripts/apps`. */
import { existsSync, mkdirSync, mkdtempSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Command } from 'commander'
import { removeDirectory } from '../../../test/harness/removal.ts'
import type { Driver } from './driver.ts'
import { actual } from './drivers/actual.ts'
import { django } from './drivers/django.ts'
import { gitea } from './drivers/gitea.ts'
import { next } from './drivers/next.ts'
import { rails } from './drivers/rails.ts'
import { Fleet } from './fleet.ts'
import { live } from './life.ts'
import { Operator } from './operator.ts'
import { Project } from './project.ts'
import { formatReports, Report } from './report.ts'
import { Shell } from './shell.ts'

const DRIVERS = [rails, django, gitea, actual, next]
const NAMES = DRIVERS.map(({ name }) => name)

const command = new Command('scripts/apps')
  .description(
    'take real applications through their life on a practice fleet, and exit with 1 if any was treated wrongly'
  )
  .argument('[applications...]', `any of ${NAMES.join(', ')} (default: all)`)
  .option('--checkout <dir>', 'run the upstart command of another checkout, whose packages are installed')
  .option('--keep', 'keep the projects, the logs and the data of an application that has passed')
  .addHelpText('after', '\nThe cache is $UPSTART_APPS, by default /var/tmp/upstart-apps-UID.')
  .parse()
const options = command.opts<{ checkout?: string; keep?: true }>()
const startedIn = process.env['STARTED_IN'] ?? '.'
const checkout = resolve(startedIn, options.checkout ?? join(import.meta.dirname, '../../..'))
const cache = resolve(startedIn, process.env['UPSTART_APPS'] ?? `/var/tmp/upstart-apps-${process.getuid!()}`)

function describeEnvironment(): NodeJS.ProcessEnv {
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('UPSTART_'))
  return {
    ...Object.fromEntries(inherited),
    // A sandbox sees only the system's interpreters, so the builds must not use those of a version manager.
    PATH: `${join(checkout, 'node_modules/.bin')}:/usr/bin:${process.env['PATH']}`,
    NO_COLOR: '1',
    UPSTART_SETTLE: '3s',
    npm_config_audit: 'false',
    npm_config_fund: 'false',
    npm_config_prefer_offline: 'true',
    npm_config_update_notifier: 'false'
  }
}

async function observe(driver: Driver): Promise<Report> {
  // Packages are hard links into the cache, so the project has to be on the same file system.
  const directory = mkdtempSync(join(cache, `run-${driver.name}-`))
  const shell = new Shell(join(directory, 'transcript.log'), describeEnvironment())
  const project = new Project(join(directory, 'desk'), cache, shell)
  const fleet = new Fleet(project, checkout)
  const report = new Report(driver)
  // The peer of a practice fleet outlives this process.
  const stopFleet = async (): Promise<void> => {
    if (existsSync(project.path('upstart-fleet.yaml'))) await fleet.run('fleet', 'stop')
  }
  const interrupt = (): void => void stopFleet().finally(() => process.exit(130))
  process.once('SIGINT', interrupt).once('SIGTERM', interrupt)
  console.error(`${driver.name}: working in ${directory}`)
  await live(new Operator(driver, project, fleet, report), (step) => console.error(`${driver.name}: ${step}`))
  await stopFleet()
  process.off('SIGINT', interrupt).off('SIGTERM', interrupt)
  if (options.keep || report.listViolations().length > 0) console.error(`${driver.name}: kept ${directory}`)
  else removeDirectory(directory)
  return report
}

const unknown = command.args.find((name) => !NAMES.includes(name))
if (unknown !== undefined) command.error(`there is no application named ${unknown}; choose from ${NAMES.join(', ')}`)
if (!existsSync(join(checkout, 'node_modules'))) command.error(`${checkout} has no packages; run "npm ci" there`)
mkdirSync(cache, { recursive: true })
if (statSync(cache).uid !== process.getuid!())
  command.error(`${cache} belongs to another user; set UPSTART_APPS to a directory of your own`)

const reports: Report[] = []
for (const driver of DRIVERS)
  if (command.args.length === 0 || command.args.includes(driver.name)) reports.push(await observe(driver))
console.log(formatReports(reports))
process.exitCode = reports.some((one) => one.listViolations().length > 0) ? 1 : 0
