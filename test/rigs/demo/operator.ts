/** Operators of a fleet: keys, root, rosters, upgrades and statements, all by commands of `upstart`. */
import { mkdir } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { RELEASE } from '../../../node/base/startup/package.ts'
import { run } from '../../../node/cli/command-line.ts'
import type { Connect } from '../../../node/cli/connection.ts'
import { type Credentials, createClient } from '../../../node/client.ts'
import type { Member } from '../../harness/audit.ts'

const EXAMPLE = fileURLToPath(new URL('../../../examples/kv/', import.meta.url))
const connect: Connect = (root, peers, credentials) => createClient({ root, peers, credentials })

export class Operator {
  readonly #directory: string
  readonly #say: (line: string) => void
  #key = 'operator'
  #credentials: Credentials | undefined

  /** @param say called with each command, as a person would type it */
  constructor(directory: string, say: (line: string) => void) {
    this.#directory = directory
    this.#say = say
  }

  get root(): string {
    return this.#path('root.json')
  }

  /** Undefined in an open fleet. */
  get credentials(): Credentials | undefined {
    return this.#credentials
  }

  /** Upgrades are released by two of three people; one operator makes statements. */
  async found(isOpen = true): Promise<void> {
    await mkdir(this.#directory, { recursive: true })
    for (const name of ['root', 'alice', 'bob', 'carol', 'operator']) await this.#upstart('keygen', this.#path(name))
    const release = ['alice', 'bob', 'carol'].map((name) => this.#path(`${name}.pub`))
    const roles = [
      '--root',
      this.#path('root.pub'),
      '--release',
      `2:${release}`,
      '--operator',
      this.#path('operator.pub')
    ]
    const open = isOpen ? ['--open'] : []
    await this.#upstart('root', 'new', ...open, ...roles, '--sign', this.#path('root'), '--out', this.root)
    if (!isOpen) this.#credentials = await this.admitOperator(this.#key)
  }

  /** For a private fleet. @returns path of the ticket */
  async admit(peer: string, ...more: string[]): Promise<string> {
    const ticket = this.#path(`${basename(peer, '.pub')}.ticket`)
    await this.#upstart('admit', peer, ...more, '--root', this.root, '--sign', this.#path('root'), '--out', ticket)
    return ticket
  }

  /** @param name of a key here */
  async admitOperator(name: string): Promise<Credentials> {
    return { ticket: await this.admit(this.#path(`${name}.pub`), '--operator'), key: this.#path(name) }
  }

  /** Another key takes the operator's place, and the old one loses its ticket. */
  async replaceKey(peer: string): Promise<void> {
    const old = this.#key
    const next = this.#path('2.root.json')
    this.#key = 'operator-2'
    await this.#upstart('keygen', this.#path(this.#key))
    this.#credentials = await this.admitOperator(this.#key)
    const fleet = ['--root', this.root, '--peer', peer]
    const signed = ['--sign', this.#path('root')]
    const changed = ['--operator', this.#path(`${this.#key}.pub`), '--out', next]
    await this.#upstart('root', 'rotate', ...fleet, ...changed, ...signed)
    await this.#upstart('inject', next, ...fleet)
    await this.#upstart('revoke', this.#path(`${old}.pub`), ...fleet, ...signed)
  }

  /** Gives each group its first roster. */
  async rosters(members: readonly Member[]): Promise<void> {
    for (const [group, of] of Map.groupBy(members, (one) => one.group)) {
      const ids = of.map(({ peer }) => peer).join(',')
      await this.state(of[0]!.addresses[0]!, 'roster', '--group', group, '--members', ids, '--number', '1')
    }
  }

  /** Packs a version of the example, has two people sign it one after the other, and gives it to one peer. */
  async release(version: number, peer: string, source = join(EXAMPLE, `v${version}`)): Promise<void> {
    const file = this.#path(`v${version}.upgrade`)
    const parent = version === 1 ? [] : ['--parent', this.#path(`v${version - 1}.upgrade`)]
    // Its check takes longer than all that is shown here: `upstart check` is for that.
    const built = ['--root', this.root, ...parent, '--no-check', '--out', file]
    await this.#upstart('pack', source, ...built)
    for (const name of ['alice', 'bob'])
      await this.#upstart('sign', file, '--root', this.root, '--key', this.#path(name))
    await this.#upstart('inject', file, '--root', this.root, '--peer', peer)
  }

  /** A statement, like `approve 2` or `pause`, given to one peer. */
  async state(peer: string, ...said: string[]): Promise<void> {
    await this.#upstart(...said, '--root', this.root, '--sign', this.#path(this.#key), '--peer', peer)
  }

  #path(name: string): string {
    return join(this.#directory, name)
  }

  async #upstart(...args: string[]): Promise<void> {
    const { ticket, key } = this.#credentials ?? {}
    const shown = ticket === undefined ? [] : ['--ticket', String(ticket), '--identity', key!]
    const said: string[] = []
    const keep = (text: string): void => void said.push(text)
    const code = await run([...args, ...shown], { connect, release: RELEASE, terminal: { out: keep, error: keep } })
    if (code !== 0) throw new Error(`upstart ${args.join(' ')} failed: ${said.join('').trim()}`)
    this.#say(this.#typed(args))
  }

  /** Without the directories, and without a peer's whole address. */
  #typed(args: readonly string[]): string {
    const shown = args.map((arg) =>
      arg
        .replaceAll(`${this.#directory}/`, '')
        .replace(EXAMPLE, 'examples/kv/')
        .replace(/\/p2p\/.*(.{6})$/, '/p2p/…$1')
        .replace(/12D3Koo\w+(\w{6}),.*/, '…$1,…')
    )
    return `upstart ${shown.join(' ')}`
  }
}
