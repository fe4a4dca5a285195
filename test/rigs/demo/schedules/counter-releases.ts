/**
 * A small fleet of real peers on which schedules are shown one after another: each is one more upgrade of the same
 * counter, written as an author writes it.
 */
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { Audit, outagesOf, runs, type Seen, type Stretch } from '../../../harness/audit.ts'
import { Daemons } from '../../../harness/daemons.ts'
import { Operator } from '../operator.ts'
import { sentence } from '../sentence.ts'

const OBJECT = 'Counter'

interface Authored {
  version: number
  description: string
  /** The schedule as source text; null: version 1, which has none. */
  schedule: string | null
  /** A class that this version brings, called Reader; its schedule as source text. */
  reader?: string
  /** No object of it proves its health. */
  broken?: boolean
  /** Further modules: name → text. */
  modules?: Readonly<Record<string, string>>
}

const object = (broken: boolean): string => `import type { ObjectContext } from 'upstart-peer'

export default class Counter {
  static methods = { add: 'mutator', total: 'observer' } as const
  readonly context: ObjectContext
  constructor(context: ObjectContext) {
    this.context = context
  }
  add(): void {
    this.context.state.put('total', this.total() + 1)
  }
  total(): number {
    return Number(this.context.state.get('total') ?? 0)
  }${broken ? "\n  health(): void {\n    throw new Error('this version is broken')\n  }" : ''}
}
`

/** Writes `upgrade.ts` and its modules. @returns their directory */
async function author(directory: string, upgrade: Authored): Promise<string> {
  const { version, description, schedule, reader, broken = false, modules = {} } = upgrade
  const folder = join(directory, `v${version}`)
  // A rehearsal would delay each version, and would find the broken one before its schedule does.
  const more = schedule === null ? '' : `\n      past: 'subtype',\n      rehearse: 'none',\n      schedule: ${schedule}`
  const another =
    reader === undefined ? '' : `,\n    Reader: { new: true, object: './counter.ts', schedule: ${reader} }`
  const imports = ['defineUpgrade', ...combinatorsIn(`${schedule} ${reader}`)].sort().join(', ')
  const text = `import { ${imports} } from 'upstart-peer'

export default defineUpgrade({
  version: ${version},
  description: '${description}',
  classes: {
    ${OBJECT}: {
      object: './counter.ts',${more}
    }${another}
  }
})
`
  await mkdir(folder, { recursive: true })
  const files = { ...modules, 'counter.ts': object(broken), 'upgrade.ts': text }
  for (const [name, content] of Object.entries(files)) await writeFile(join(folder, name), content)
  return folder
}

/** Names of the functions that a schedule is made with. */
function combinatorsIn(schedule: string): string[] {
  return [...new Set([...schedule.matchAll(/\b([a-zA-Z]+)\(/g)].map((found) => found[1]!))]
}

const BOUND_MS = 60_000

export class CounterReleases {
  readonly operator: Operator
  readonly daemons: Daemons
  readonly #directory: string
  readonly #say: (line: string) => void
  readonly #failed = Promise.withResolvers<never>()
  #audit: Audit | undefined
  /** Of each peer, how many outages it had before the newest upgrade. */
  #before: number[] = []
  /** The newest one. */
  version = 0

  constructor(directory: string, say: (line: string) => void) {
    this.#directory = directory
    this.#say = say
    this.operator = new Operator(join(directory, 'operator'), (command) => say(`$ ${command}`))
    this.daemons = new Daemons(directory, this.operator.root)
    this.#failed.promise.catch(() => undefined) // reported by `until`
  }

  get actors(): readonly Seen[] {
    return this.#audit!.seen
  }
  /** Address of a peer for operators. */
  get address(): string {
    return this.daemons.all.at(-1)!.addresses[0]!
  }

  /** Starts two sites, which are groups, too; version 1 is installed. */
  async open(peers: number): Promise<void> {
    await this.operator.found()
    const inits = Array.from({ length: peers }, (_, index) => {
      const group = index < peers / 2 ? 'a' : 'b'
      const classes = ['--service', OBJECT, ...(group === 'b' ? ['--service', 'Reader'] : [])]
      return { name: `${group}${1 + (index % (peers / 2))}`, group, flags: ['--label', `site=${group}`, ...classes] }
    })
    await this.daemons.spawnAll(inits)
    const members = this.daemons.all
    let last = ''
    this.#audit = new Audit({
      ...{ members, root: this.operator.root, object: OBJECT, kills: false },
      onChange: (seen) => {
        if (sentence(seen) !== last) this.#say(sentence(seen))
        last = sentence(seen)
      }
    })
    await this.#audit.start(this.#failed.reject)
    await this.operator.rosters(members)
    await this.release({ description: 'a counter', schedule: null })
    await this.upgraded()
  }

  /** Injects the next version at one peer. */
  async release(upgrade: Omit<Authored, 'version'>): Promise<void> {
    this.#before = this.actors.map(({ object }) => object?.unavailableAt.length ?? 0)
    this.version += 1
    const folder = await author(this.#directory, { ...upgrade, version: this.version })
    await this.operator.release(this.version, this.address, folder)
  }

  /** Resolves when a condition holds for all peers. @throws Error that says what each waits for */
  async until(what: string, condition: (actor: Seen) => boolean): Promise<void> {
    const late = new AbortController()
    const bound = delay(BOUND_MS, undefined, { signal: late.signal }).then(() => {
      const why = this.actors.map((actor) => `  ${sentence(actor)}`)
      throw new Error([`timed out after ${BOUND_MS / 1000} s waiting until ${what}`, ...why].join('\n'))
    })
    bound.catch(() => undefined) // reported by the race
    await Promise.race([this.#audit!.until(condition), bound, this.#failed.promise]).finally(() => late.abort())
  }

  async upgraded(): Promise<void> {
    await this.until(`all run version ${this.version}`, runs(this.version))
  }

  /** When peers stopped for the newest upgrade and served again, the first one first. */
  get outages(): (Stretch & { actor: Seen })[] {
    const all = this.actors.flatMap((actor, index) => {
      const outage = actor.object && outagesOf(actor.object)[this.#before[index]!]
      return outage === undefined ? [] : [{ actor, ...outage }]
    })
    return all.sort((a, b) => a.fromMs - b.fromMs)
  }

  async end(): Promise<void> {
    await this.#audit?.end()
    await this.daemons.end('SIGTERM')
    await this.daemons.saveLogs()
  }
}
