/** The command line of `scripts/apps`. */
import { Command, Option } from 'commander'
import type { Driver } from './driver.ts'
import { actual } from './drivers/actual.ts'
import { django } from './drivers/django.ts'
import { gitea } from './drivers/gitea.ts'
import { mediawiki } from './drivers/mediawiki.ts'
import { next } from './drivers/next.ts'
import { rails } from './drivers/rails.ts'
import type { Fleet } from './fleet.ts'
import { live, SINGLE_STEPS } from './life.ts'
import { Operator } from './operator.ts'
import type { Project } from './project.ts'
import { formatReports, Report } from './report.ts'
import { Workspace, withWorkspaceOptions } from './workspace.ts'

const DRIVERS = [rails, django, gitea, actual, next, mediawiki]
const NAMES = DRIVERS.map(({ name }) => name)

const command = withWorkspaceOptions(new Command('scripts/apps'))
  .description(
    'take real applications through their life on a practice fleet, and exit with 1 if any was treated wrongly'
  )
  .argument('[applications...]', `any of ${NAMES.join(', ')} (default: all)`)
  .addOption(new Option('--steps <names...>', 'take only these steps after the first release').choices(SINGLE_STEPS))
  .addHelpText('after', '\n"scripts/apps shop" runs an application with a shared database on three hosts.')
  .addHelpText('after', '"scripts/apps queues" stops Celery, RQ and Huey in the middle of their jobs.')
  .addHelpText('after', '"scripts/apps redmine" runs Redmine with MariaDB on two hosts that share its attachments.')
  .parse()

function observe(workspace: Workspace, driver: Driver): Promise<Report> {
  const work = async (project: Project, fleet: Fleet): Promise<Report> => {
    const report = new Report(driver)
    const progress = (step: string): void => console.error(`${driver.name}: ${step}`)
    await live(new Operator(driver, project, fleet, report), progress, command.opts<{ steps?: string[] }>().steps)
    return report
  }
  return workspace.use(driver.name, work, (report) => report.listViolations().length === 0)
}

const unknown = command.args.find((name) => !NAMES.includes(name))
if (unknown !== undefined) command.error(`there is no application named ${unknown}; choose from ${NAMES.join(', ')}`)
const workspace = new Workspace(command)

const reports: Report[] = []
for (const driver of DRIVERS)
  if (command.args.length === 0 || command.args.includes(driver.name)) reports.push(await observe(workspace, driver))
console.log(formatReports(reports))
process.exitCode = reports.some((one) => one.listViolations().length > 0) ? 1 : 0
