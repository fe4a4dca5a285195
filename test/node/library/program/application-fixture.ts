/** Runs the generated code of applications with the peer's own `Transform`, but without packing and without processes for the host. */
import { createHash } from 'node:crypto'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, relative } from 'node:path'
import { createTreeArchive, findFiles } from '../../../../node/authoring/pack/programs/file-trees.ts'
import { ObjectState } from '../../../../node/base/sqlite/object-state.ts'
import { installerOf } from '../../../../node/library/program/installation.ts'
import { sealHandlers, sealsIn } from '../../../../node/peer/processes/seal-store.ts'
import { Transform } from '../../../../node/peer/runtime/transform.ts'
import { applicationOf, rollbackTo } from '../../../../node/platform/applications/sandbox/application.ts'
import { restoreOf } from '../../../../node/platform/applications/sandbox/application-restore.ts'
import parkState from '../../../../node/platform/applications/sandbox/parked-state.ts'
import { SpareCode } from '../../../../node/platform/applications/spare-code.ts'
import { FIRST_INSTALLATION } from '../../../../src/http-method.ts'
import type { ApplicationFields } from '../../../../src/upgrade/application/application.ts'
import { describeApplication, withDefaults } from '../../../../src/upgrade/application/application-description.ts'
import { objectProgramSchema } from '../../../../src/upgrade/program.ts'
import type { MigrateTrial } from '../../../../src/versions/in-place-transform.ts'

export type Files = Record<string, string | Uint8Array>
export type Version = Awaited<ReturnType<Site['version']>>

export const shell = (line: string): string[] => ['sh', '-c', line]

/** A path that ends with a slash is a directory. */
export function writeFiles(directory: string, files: Files): void {
  for (const [path, contents] of Object.entries(files)) {
    mkdirSync(path.endsWith('/') ? join(directory, path) : dirname(join(directory, path)), { recursive: true })
    if (!path.endsWith('/')) writeFileSync(join(directory, path), contents)
  }
}

/** One host's directories. `live` is the directory of the version that was committed last. */
export class Site {
  readonly root: string
  readonly said: string[] = []
  /** Whether other hosts have shown that the next rollback needs no `revert`. */
  isRevertNeedless = false
  /** The number of the version that runs, and whether the site has skipped one since. */
  #held = { reached: 0, isSkipping: false }
  #made = 0
  readonly #versions: Version[] = []
  #attempt: string
  /** The directories of the earlier versions, oldest first. */
  readonly replaced: string[] = []
  /** It is undefined for a host that reuses no directory, as those of release 0.5.0 do. */
  readonly spare: SpareCode | undefined

  constructor(reusesCode = false, parent = tmpdir()) {
    this.root = mkdtempSync(join(parent, 'application-'))
    this.#attempt = this.#newPath()
    this.spare = reusesCode ? new SpareCode(this.root, 'App') : undefined
  }

  get live(): string {
    return join(this.#attempt, 'files/object')
  }

  async version(files: Files, application: ApplicationFields, more: object = {}) {
    const bundle = this.#newPath()
    writeFiles(join(bundle, 'code'), files)
    const bytes = await createTreeArchive(bundle, await findFiles(bundle, 'code', []), 'code')
    writeFileSync(join(bundle, 'code.tar'), bytes)
    const packed = { archive: 'code.tar', sha256: createHash('sha256').update(bytes).digest('hex'), trees: [] }
    const parsed = objectProgramSchema.parse({
      command: ['true'],
      http: true,
      directory: './code',
      application,
      ...more
    })
    const program = { ...parsed, application: parsed.application! }
    const directory = sealsIn(this.root)
    const report = (seal: unknown): void => void Reflect.apply(sealHandlers(directory)['sealed']!, undefined, [[seal]])
    const Class = applicationOf(program, bundle, packed, undefined, this.spare && { directory, report })
    return { Class, program, bundle, packed }
  }

  async install(version: Version): Promise<void> {
    const { Class } = version
    new ObjectState(this.#attempt).close()
    const context = { peer: 'peer', group: null, version: this.#number(version), directory: this.live, log: this.#log }
    await Reflect.get(Class, FIRST_INSTALLATION)(context)
    this.#held = { reached: context.version, isSkipping: false }
  }

  /** Gives a number to a version that this site never installs. */
  skip(version: Version): void {
    this.#number(version)
    this.#held.isSkipping = true
  }

  /** Installs the version's files as a numbered version would. */
  async installNumbered({ packed, bundle }: Version): Promise<void> {
    new ObjectState(this.#attempt).close()
    mkdirSync(this.live, { recursive: true })
    await installerOf(packed, bundle).installIn(this.live, this.#newPath())
  }

  /** @param beforeStop runs after the early copy, as the old version's last work */
  upgrade(to: Version, beforeStop?: () => void, trial?: MigrateTrial) {
    return this.#transform(to.Class.upgrade, to, beforeStop, trial)
  }

  tryMigrate(to: Version): Promise<MigrateTrial> {
    return this.#createTransform(to.Class.upgrade, to, this.#versions.length + 1, this.#newPath()).tryMigrate(0)
  }

  rollBack(from: Version, to: Version, isNumbered = false) {
    const restored = this.#versions.lastIndexOf(to) + 1
    const code = rollbackTo(isNumbered ? {} : to.Class, from.program, [to.bundle, to.packed.archive], restored)
    return this.#transform(code, to)
  }

  /** @param kept one of `replaced` */
  restore(to: Version, kept: string) {
    return this.#transform(restoreOf(to.Class, this.live)!, to, undefined, undefined, kept)
  }

  /** Gives a version the next number. */
  #number(version: Version): number {
    return this.#versions.push(version)
  }

  #createTransform(
    code: () => never,
    { program }: Version,
    to: number,
    newDirectory: string,
    oldDirectory = this.#attempt
  ): Transform {
    const application = withDefaults(describeApplication(program))
    const facts = { release: this.#held, isRevertNeedless: this.isRevertNeedless, application }
    const versions = { from: to - 1, to, skipped: [], carried: [], futures: [], ...facts }
    const plan = { ...versions, object: 'App', peer: 'peer', group: null, module: '', oldDirectory }
    return new Transform({ ...plan, newDirectory }, { log: this.#log, progress: () => undefined }, code)
  }

  async #transform(code: () => never, version: Version, beforeStop?: () => void, trial?: MigrateTrial, kept?: string) {
    const to = this.#number(version)
    const newDirectory = this.#newPath()
    const transform = this.#createTransform(code, version, to, newDirectory, kept)
    await this.spare?.lend(newDirectory)
    try {
      await transform.copyAhead(0)
      beforeStop?.()
      await transform.run(0, false, trial)
    } catch (error) {
      await this.spare?.reclaim(newDirectory, parkState)
      throw error
    }
    await this.spare?.reclaim(this.#attempt, parkState)
    this.replaced.push(this.#attempt)
    this.#attempt = newDirectory
    this.#held = { reached: to, isSkipping: false }
    return transform.outcome!
  }

  write(files: Files): void {
    writeFiles(this.live, files)
  }

  /** Returns the files and the empty directories of the live version, without the peer's records. */
  read(): Record<string, string> {
    const found: Record<string, string> = {}
    for (const entry of readdirSync(this.live, { recursive: true, withFileTypes: true })) {
      const path = join(entry.parentPath, entry.name)
      const name = relative(this.live, path)
      if (/^\.upstart-\w+\.json$/.test(name)) continue
      if (!entry.isDirectory()) found[name] = readFileSync(path, 'latin1')
      else if (readdirSync(path).length === 0) found[`${name}/`] = ''
    }
    return found
  }

  remove(): void {
    rmSync(this.root, { recursive: true, force: true, maxRetries: 5 })
  }

  readonly #log = (message: string): void => void this.said.push(message)

  #newPath(): string {
    return join(this.root, String(++this.#made))
  }
}
