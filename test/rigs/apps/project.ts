/** The repository of an application, and the cache of the software from which a driver makes it. */
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { removeDirectory } from '../../harness/removal.ts'
import { Repository } from '../../harness/repository.ts'
import type { Shell } from './shell.ts'

export class Project extends Repository {
  readonly shell: Shell
  /** The variables that the application gets from an environment file on the host. */
  readonly secrets: Record<string, string> = {}
  readonly #cache: string

  constructor(directory: string, cache: string, shell: Shell) {
    super(directory)
    this.#cache = cache
    this.shell = shell
  }

  run(...command: string[]): Promise<string> {
    return this.shell.run(this.directory, command)
  }

  read(name: string): string {
    return readFileSync(this.path(name), 'utf8')
  }

  remove(name: string): void {
    rmSync(this.path(name), { recursive: true })
  }

  /** @throws if the file lacks the text, as it may after a framework has changed its templates */
  replace(name: string, text: string | RegExp, replacement: string): void {
    const before = this.read(name)
    const after = before.replace(text, replacement)
    if (after === before) throw new Error(`${name} does not contain ${text}`)
    this.write({ [name]: after })
  }

  /** Checks for software that this script does not install. @param probe a shell line that succeeds if it is there */
  async require(probe: string, remedy: string): Promise<void> {
    const { code } = await this.shell.attempt(this.directory, ['sh', '-c', probe])
    if (code !== 0) throw new Error(`this machine lacks software, because "${probe}" fails; ${remedy}`)
  }

  /** Returns a directory of the cache. `fill` runs only if no earlier run has completed it. */
  async cached(name: string, fill: (directory: string) => Promise<unknown>): Promise<string> {
    const directory = join(this.#cache, name)
    const mark = join(directory, '.complete')
    if (existsSync(mark)) return directory
    removeDirectory(directory)
    mkdirSync(directory, { recursive: true })
    await fill(directory)
    writeFileSync(mark, '')
    return directory
  }

  /** Gives the project a `package.json`, its lock file and its packages. @returns the directory in the cache that has them too */
  async installPackages(manifest: { name: string } & Record<string, unknown>): Promise<string> {
    const text = `${JSON.stringify(manifest, null, 2)}\n`
    const hash = createHash('sha256').update(text).digest('hex').slice(0, 8)
    const installed = await this.cached(`npm-${manifest.name}-${hash}`, (directory) => {
      writeFileSync(join(directory, 'package.json'), text)
      return this.shell.run(directory, ['npm', 'install'])
    })
    this.write({ 'package.json': text, 'package-lock.json': readFileSync(join(installed, 'package-lock.json')) })
    removeDirectory(this.path('node_modules'))
    await this.run('cp', '--archive', '--link', join(installed, 'node_modules'), '.')
    return installed
  }
}
