/** A project in a temporary directory, whose versions a test writes and packs with the command line. */
import assert from 'node:assert/strict'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import type { ChainReport } from '../../../../node/authoring/check/chain-check.ts'
import { type Ended, runUpstart } from '../../cli/run-upstart.ts'

export type Effort = 'short' | 'normal'

export interface Version {
  /** The text of store.ts. */
  code: string
  /** Further fields of the class in upgrade.ts. */
  fields?: string
  /** Further fields of the upgrade. */
  upgrade?: string
  files?: Record<string, string>
  /** The classes of the upgrade, instead of Store. */
  classes?: string
}

export class Project {
  readonly directory: string
  /** The upgrade files of the versions that were released. */
  readonly parents: string[] = []

  private constructor(directory: string) {
    this.directory = directory
  }

  static async create(): Promise<Project> {
    const project = new Project(await mkdtemp(join(tmpdir(), 'upstart-authored-')))
    const key = project.path('key')
    await runUpstart(['keygen', key])
    await runUpstart(['root', 'new', '--open', '--root', `${key}.pub`, '--sign', key, '-o', project.path('root.json')])
    return project
  }

  path(name: string): string {
    return join(this.directory, name)
  }

  get #next(): number {
    return this.parents.length + 1
  }

  /** Writes the sources of the next version. */
  async write({ code, fields = '', upgrade = '', files = {}, classes }: Version): Promise<void> {
    const named = classes ?? `Store: { object: './store.ts', ${fields} }`
    const definition = `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${this.#next}, description: 'a test', ${upgrade} classes: { ${named} } })`
    for (const [name, text] of Object.entries({ ...files, 'store.ts': code, 'upgrade.ts': definition })) {
      const path = this.path(`v${this.#next}/${name}`)
      await mkdir(dirname(path), { recursive: true })
      await writeFile(path, text)
    }
  }

  /** Runs `pack` or `check` on the next version. */
  run(command: 'pack' | 'check', ...flags: string[]): Promise<Ended> {
    const own =
      command === 'pack'
        ? ['--root', this.path('root.json'), '-o', this.path(`v${this.#next}.upgrade`)]
        : ['--effort', 'short']
    const parents = this.parents.flatMap((path) => ['--parent', path])
    return runUpstart([command, this.path(`v${this.#next}`), ...parents, ...own, ...flags])
  }

  /** Packs a version without checking it, as the parent of the next one. */
  async release(version: Version): Promise<void> {
    await this.write(version)
    const { code, error } = await this.run('pack', '--no-check')
    assert.equal(code, 0, error)
    this.parents.push(this.path(`v${this.#next}.upgrade`))
  }

  /** Writes the next version and checks it. */
  async check(version: Version, ...flags: string[]): Promise<ChainReport & { ok: boolean; verdict: string }> {
    await this.write(version)
    const { out } = await this.run('check', '--json', ...flags)
    const { chains, ok, verdict } = JSON.parse(out)
    assert.equal(chains?.length, 1, out)
    return { ...chains[0], ok, verdict }
  }

  remove(): Promise<void> {
    return rm(this.directory, { recursive: true })
  }
}

/** A class with these methods. Those whose names are listed as mutators change the state. */
export function classOf(methods: Record<string, 'mutator' | 'observer'>, body: string, head = ''): string {
  return `${head}
export default class Store {
  static methods = ${JSON.stringify(methods)}
  constructor(context) { this.context = context; this.state = context.state }
  ${body}
}`
}

/** A class that extends that of the given version, and has a form. */
export function formed(version: number, form: string, body = '', head = ''): string {
  return `import { nextForm } from 'upstart-peer/forms'
import Former from '../v${version}/store.ts'
${head}
export default class Store extends Former {
  static form = nextForm(Former, ${form})
  ${body}
}`
}
