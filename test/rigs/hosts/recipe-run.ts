/**
 * `scripts/hosts --on recipes`: inspects running clusters of Redis, PostgreSQL and NATS as `init --manage` does, and runs the hooks of
 * their recipes. It installs no peer, so it is a quick test of a change to a recipe.
 */
import { delimiter, join } from 'node:path'
import { findRecipe } from '../../../node/authoring/scaffold/unit-recipes.ts'
import { RemoteHost } from '../../../node/platform/hosts/remote-host.ts'
import { commandWords } from '../../../node/platform/servers/sandbox/hook.ts'
import { quoteWords } from '../../../src/shell-words.ts'
import type { HookName } from '../../../src/upgrade/server-recipe.ts'
import type { Machine } from './machine.ts'
import type { Order } from './site.ts'
import { SshHosts } from './ssh-hosts.ts'
import { POSTGRES_PACKAGES, REDIS_PACKAGES } from './unit-image.ts'
import { POSTGRES_UNIT, startNats, startPostgres, startRedis, waitFor } from './unit-servers.ts'
import { Checks } from './verdict.ts'

const NOT_YET = 75

const SERVERS = [
  { unit: 'redis-server.service', account: 'redis', packages: REDIS_PACKAGES, start: startRedis },
  { unit: POSTGRES_UNIT, account: 'postgres', packages: POSTGRES_PACKAGES, start: startPostgres },
  { unit: 'nats-server.service', account: 'nats', packages: ['nats-server'], start: startNats }
]

export class RecipeRun {
  readonly #hosts: SshHosts
  readonly #order: Order
  readonly #checks: Checks

  constructor(directory: string, order: Order, say: (line: string) => void) {
    this.#hosts = new SshHosts(directory, ['db-1', 'db-2', 'db-3'], order.image, say)
    this.#order = order
    this.#checks = new Checks(say)
    // `RemoteHost` has to use the operator's ssh.
    process.env['PATH'] = `${join(directory, 'bin')}${delimiter}${process.env['PATH']}`
  }

  async run(): Promise<boolean> {
    await this.#hosts.boot()
    for (const server of SERVERS) await this.#test(server)
    return this.#checks.conclude(this.#order)
  }

  logs(): Promise<string> {
    return this.#hosts.logs()
  }

  async #test({ unit, account, packages, start }: (typeof SERVERS)[number]): Promise<void> {
    const { machines } = this.#hosts
    const last = machines.at(-1)!
    const remote = new RemoteHost(`root@${last.name}`)
    await start(machines)
    const { ownPackages, ports, libraries } = await remote.inspectUnit(unit)
    const { name, port, hooks } = findRecipe(unit, libraries)!
    const note = (hasPassed: boolean, line: string): void => this.#checks.note(hasPassed, `${name}: ${line}`)
    const runHook = async (hook: HookName, machine: Machine): Promise<number> =>
      Number(
        await machine.run(
          `cd /; set +e; runuser -u ${account} -- ${quoteWords(commandWords(hooks[hook]!))} >&2; echo $?`
        )
      )
    note(ownPackages.join() === packages.join() && ports.includes(port!), `packages ${ownPackages}; ports ${ports}`)
    for (const machine of machines)
      await waitFor(`the readiness of ${name}`, async () => (await runHook('ready', machine)) === 0)
    const roles = await Promise.all(machines.map((one) => runHook('leader', one)))
    note(roles.toSorted().join() === '0,1,1', `all members are ready, and "leader" exits with ${roles}`)
    if (hooks.check !== undefined) note((await runHook('check', last)) === 0, '"check" succeeds')
    for (const machine of machines)
      await waitFor(`the consent of ${name}`, async () => (await runHook('beforeStop', machine)) !== NOT_YET)
    const consents = await Promise.all(machines.map((one) => runHook('beforeStop', one)))
    note(consents.join() === '0,0,0', `with Debian's configuration, "beforeStop" exits with ${consents}`)

    for (const machine of machines) await machine.run(`systemctl stop ${unit}`)
    const ready = await runHook('ready', last)
    const leader = await runHook('leader', last)
    note(ready !== 0 && leader === 2, `without a server, "ready" exits with ${ready} and "leader" with ${leader}`)
    const stopped = await remote.inspectUnit(unit)
    note(stopped.ports.length + stopped.libraries.length === 0, 'the stopped unit has no ports and no libraries')

    await last.run(`systemctl start ${unit}`)
    await waitFor(`a response of ${name}`, async () => (await runHook('leader', last)) === 1)
    note((await runHook('ready', last)) !== 0, 'a member that starts without its cluster is not ready')
    if (start === startNats) {
      await last.run('sed -i /^jetstream/d /etc/nats-server.conf', `systemctl restart ${unit}`)
      await waitFor(`a response of ${name}`, async () => (await runHook('leader', last)) === 1)
      note((await runHook('ready', last)) !== 0, 'the same holds without JetStream')
    }
    await last.run(`systemctl stop ${unit}`)
  }
}
