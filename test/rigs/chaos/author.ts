/** The author of the services, who fills the versions that `upstart init` has begun with code, and remembers that code. */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { readDefinition } from '../../../node/authoring/pack/modules/author-modules.ts'
import type { RemedyOption } from '../../../src/remedy.ts'
import { canary, defaultSchedule } from '../../../src/schedule/dsl.ts'
import { Repository } from '../../harness/repository.ts'
import type { Code, Episode, Service } from './episode.ts'
import { SOURCES, writeApplication } from './services/sources.ts'
import type { ToyCluster } from './toy-cluster.ts'

export const SERVICE_DIRECTORY = 'shop'
/** The repository with the service file. It is hidden, so that a command without a path finds only the numbered directories. */
export const APPLICATION_DIRECTORY = '.files'
export type Codes = Partial<Record<Service, Code>>

/** What `upstart init` has decided about a version. */
export interface Draft {
  version: number
  replaces: number[]
  again?: number | undefined
}

/** Whether an option is "correct it, and deploy again" or "deploy the next release", which are offered only for a service file. */
export const isCorrection = ({ action, steps }: RemedyOption): boolean =>
  ['replace', 'repair'].includes(action) && steps.length === 1 && steps[0]!.command?.argv[1] === 'deploy'

const directoryOf = (version: number): string => join(SERVICE_DIRECTORY, `v${version}`)

export class Author {
  /** The code of each version. Rollbacks are missing, because `upstart undo` makes them. */
  readonly versions = new Map<number, Codes>()
  readonly #episode: Episode
  readonly #toy: ToyCluster

  constructor(episode: Episode, toy: ToyCluster) {
    this.#episode = episode
    this.#toy = toy
  }

  async write({ version, replaces, again }: Draft, codes: Codes): Promise<void> {
    const directory = directoryOf(version)
    const generated =
      replaces.length === 0 ? undefined : await readDefinition(join(process.cwd(), directory, 'upgrade.ts'))
    const classes: Record<string, unknown> = {}
    const texts: Record<string, string> = {}
    for (const [service, code] of Object.entries(codes) as [Service, Code][]) {
      const { fields, files } = SOURCES[service]({
        build: version,
        code,
        quirks: this.#episode.quirks,
        tour: this.#episode.tour,
        toyDirectory: this.#toy.files.directory
      })
      // All versions have the same data format, so no way needs a migration.
      const ways = generated?.classes.find(({ to }) => to === service)?.ways.map(({ from }) => [from, null]) ?? []
      const schedule = {
        ...defaultSchedule(true),
        ...(generated === undefined && { when: canary({ count: 1, soak: '2s' }) })
      }
      classes[service] = {
        ...fields,
        ...(ways.length > 0 && { ways: Object.fromEntries(ways) }),
        ...(version > 1 && service !== 'Toy' && { schedule }),
        // A canary that has joined late does not have the key that the migration drops.
        ...(code.losesData && { rehearse: 'all' }),
        // Rehearsals run at the lowest priority, so on a busy machine they would take most of the time of a recovery.
        ...(code.isCorrected && service !== 'Toy' && { rehearse: 'none' })
      }
      Object.assign(texts, files)
    }
    const definition = { description: JSON.stringify(codes), replaces: generated && replaces, again, classes }
    texts['upgrade.ts'] = `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, ...${JSON.stringify(definition, null, 2)} })
`
    rmSync(directory, { recursive: true, force: true })
    for (const [name, text] of Object.entries(texts)) {
      mkdirSync(dirname(join(directory, name)), { recursive: true })
      writeFileSync(join(directory, name), text)
    }
    if (codes.Toy !== undefined) this.#toy.addBuild(version, codes.Toy)
    this.versions.set(version, codes)
  }

  /** Commits the next release of `Files`. @param version the number that `deploy` will give it */
  commit(version: number, code: Code): void {
    new Repository(APPLICATION_DIRECTORY).commit(JSON.stringify(code), writeApplication(version, code))
    this.versions.set(version, { Files: code })
  }

  losesData(version: number): boolean {
    return Object.values(this.versions.get(version) ?? {}).some(({ losesData }) => losesData)
  }

  /** Deletes the versions that have not reached the fleet, because the next version needs their number. */
  discardAfter(head: number): void {
    for (const version of [...this.versions.keys()].filter((one) => one > head)) this.discard(version)
  }

  discard(version: number): void {
    if (this.versions.delete(version)) rmSync(directoryOf(version), { recursive: true, force: true })
  }
}
