/** The command line of `scripts/apps redmine`, and its practice fleet. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { userInfo } from 'node:os'
import { Command } from 'commander'
import { PORT_STEP } from '../../../../node/cli/practice/practice-settings.ts'
import { errorMessage } from '../../../../src/error-codes.ts'
import { freePort } from '../../../harness/free-port.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { Checks } from '../../hosts/verdict.ts'
import type { Fleet } from '../fleet.ts'
import { Http } from '../http.ts'
import type { Project } from '../project.ts'
import { startServer } from '../shop/servers.ts'
import { checkExit, waitFor } from '../shop/shop.ts'
import { Workspace, withWorkspaceOptions } from '../workspace.ts'
import { breakIssues } from './broken-issues.ts'
import { Life, SERVICE, type Site, settingsFor } from './life.ts'
import { CREATE_DATABASE, createSource, PACKAGES } from './source.ts'

const HOSTS = [0, 1]
const FLEET = 'web'
const NEEDED = [...PACKAGES, 'mariadb-server-core'].join(' ')

const command = withWorkspaceOptions(new Command('scripts/apps redmine'))
  .description('release Redmine with MariaDB and a volume on two hosts, and exit with 1 if a check fails')
  .parse()

/** @returns the host and the port of MariaDB */
async function startDatabase(project: Project, stack: AsyncDisposableStack): Promise<string> {
  const log = project.path('../mariadb.log')
  const statements = project.path('../mariadb.sql')
  const port = await freePort()
  const common = ['--no-defaults', `--datadir=${project.path('../mariadb')}`, `--user=${userInfo().username}`]
  await project.run('mariadb-install-db', ...common, '--skip-test-db', '--skip-name-resolve')
  writeFileSync(statements, CREATE_DATABASE)
  const own = ['--bind-address=127.0.0.1', `--port=${port}`, '--socket=socket', `--init-file=${statements}`]
  startServer(stack, log, ['/usr/sbin/mariadbd', ...common, '--skip-name-resolve', ...own], { killSignal: 'SIGTERM' })
  await waitFor('MariaDB accepts connections', () => readFileSync(log, 'utf8').includes('ready for connections'))
  return `127.0.0.1:${port}`
}

const describeSite = (project: Project, fleet: Fleet, port: number): Site => ({
  repository: project,
  volume: { onHosts: project.path('../files'), here: project.path('../files') },
  listener: `127.0.0.1:${port}`,
  listHosts: () => HOSTS.map((host) => new Http(port + host * PORT_STEP)),

  async upstart(...args) {
    const exit = await fleet.attempt(...args)
    checkExit(exit, 0)
    return exit.output
  },

  // `host replace` needs ssh, so this takes its steps one by one.
  async replaceFirstHost() {
    const data = await fleet.findData()
    await fleet.run('backup', '../backup', '--data', data)
    await fleet.run('fleet', 'stop', `${FLEET}-1`)
    removeDirectory(data)
    await fleet.run('restore', '../backup', '--data', data)
    await fleet.run('fleet', 'start', `${FLEET}-1`)
    await fleet.run('wait', '--for', '10m')
  },

  async discard() {
    for (const host of HOSTS) await fleet.run('discard', SERVICE, '--data', await fleet.findData(host))
  }
})

async function observe(project: Project, fleet: Fleet, stack: AsyncDisposableStack): Promise<boolean> {
  const checks = new Checks(console.log)
  try {
    await project.require(`dpkg --status ${NEEDED} > /dev/null`, `run "apt-get install ${NEEDED}"`)
    createSource(project, '/', await startDatabase(project, stack))
    const site = describeSite(project, fleet, await freePort())
    mkdirSync(site.volume.here)
    await fleet.run('fleet', 'new', FLEET, '--local', String(HOSTS.length), ...settingsFor(site))
    const life = new Life(site, checks)
    await life.operate()
    await breakIssues(site, fleet, checks)
    await life.remove()
  } catch (error) {
    checks.note(false, errorMessage(error))
  }
  return checks.conclude({ on: 'redmine', json: false })
}

process.exitCode = (await new Workspace(command).use('redmine', observe, Boolean)) ? 0 : 1
