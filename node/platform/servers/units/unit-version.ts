/** Reads what one version of a unit's server consists of, and sends its files to the agent (SPEC X30, X32). */
import { createReadStream, existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { z } from 'zod'
import { pathSchema } from '../../../../src/names.ts'
import { type UnitProgram, unitProgramSchema } from '../../../../src/upgrade/unit-recipe.ts'
import { STATE_FILE } from '../../../base/sqlite/object-state.ts'
import { toEntries } from '../../../peer/bundles/archive-stages.ts'
import type { ServerVersion } from '../daemon/server-channel.ts'
import { CHUNK_BYTES, type Installation } from '../root-agent/requests.ts'
import type { ManagedUnit } from './managed-unit.ts'

export interface UnitVersion
  extends Pick<ServerVersion, 'peer' | 'group' | 'version' | 'attemptDirectory' | 'isRollback' | 'isReplacing'> {
  recipe: UnitProgram
  installation: Installation
  /** The path of the archive with the files of `directory`. */
  archive: string | undefined
}

const moduleSchema = z.strictObject({
  recipe: unitProgramSchema,
  packed: z.looseObject({ archive: pathSchema, sha256: z.string().regex(/^[0-9a-f]{64}$/) }).optional()
})

/** A module never changes, and reading it takes a process. A restart of the server must not wait for that process. */
const modules = new Map<string, z.infer<typeof moduleSchema>>()
const MAX_MODULES = 16

/** @param signed the unit and the packages that the manifest names, which are what the signers have seen */
export async function readUnitVersion(
  described: ServerVersion,
  signed: { name: string; packages?: Record<string, string> }
): Promise<UnitVersion> {
  const { peer, group, version, module, attemptDirectory, isRollback, isReplacing } = described
  const known = existsSync(join(attemptDirectory, STATE_FILE)) ? modules.get(module) : undefined
  const read = known ?? (await readModule(described))
  modules.delete(module)
  modules.set(module, read)
  if (modules.size > MAX_MODULES) modules.delete(modules.keys().next().value!)
  const { recipe, packed } = read
  const directory = packed?.sha256.slice(0, 16) ?? null
  const installation = { packages: signed.packages ?? {}, directory, command: recipe.command ?? null }
  const archive = packed && findArchive(dirname(module), described.className, packed.archive)
  return { peer, group, version, attemptDirectory, isRollback, isReplacing, recipe, installation, archive }
}

/**
 * The module of a rollback re-exports the previous module, which is in `CLASS.former` together with its archive. That module may
 * belong to a rollback too. The modules of released versions do not say where they are, so the folders are followed.
 */
function findArchive(directory: string, className: string, archive: string): string {
  const own = join(directory, archive)
  const former = join(directory, `${className}.former`)
  return existsSync(own) || !existsSync(former) ? own : findArchive(former, className, archive)
}

async function readModule({ host, object, className, version, module, attemptDirectory, log }: ServerVersion) {
  if (host.startServer === undefined) throw new Error('this host cannot run servers')
  const [hosted, exported] = await host.startServer({
    object,
    title: `the reader of ${className}@${version}`,
    plan: { version, module, attemptDirectory, isOfUnit: true },
    isWriting: true,
    needs: undefined,
    log,
    handlers: {}
  })
  await hosted.halt('it has read the recipe')
  return moduleSchema.parse(exported)
}

const foundSchema = z.object({ path: z.string(), isComplete: z.boolean() })

/** Installs the version's directory, unless the host has it. Returns the working directory of the version's hooks. */
export async function provideDirectory(unit: ManagedUnit, { installation, archive }: UnitVersion): Promise<string> {
  const { directory } = installation
  if (directory === null) return '/'
  const find = async () => foundSchema.parse(await unit.request('find-directory', { directory }))
  const { path, isComplete } = await find()
  if (isComplete) return path
  // A connection has one open directory, and the upload of an abandoned attempt may still be running.
  const uploaded = unit.uploads.then(async () => {
    if (!(await find()).isComplete) await upload(unit, directory, archive!)
  })
  unit.uploads = Promise.allSettled([uploaded])
  await uploaded
  return path
}

/** If the agent dies in between, its successor has no open directory, so the upload fails as a whole. */
async function upload(unit: ManagedUnit, directory: string, archive: string): Promise<void> {
  await unit.request('open-directory', { directory })
  const made = new Set(['.'])
  const makeDirectory = async (path: string): Promise<void> => {
    if (made.has(path)) return
    made.add(path)
    await makeDirectory(dirname(path))
    await unit.request('add-directory', { path })
  }
  for await (const entry of toEntries(createReadStream(archive, { highWaterMark: CHUNK_BYTES }))) {
    const { name, type, mode = 0, linkname } = entry.header
    const path = name.replace(/\/$/, '')
    await makeDirectory(type === 'directory' ? path : dirname(path))
    if (type === 'symlink') await unit.request('add-symlink', { path, target: linkname! })
    else if (type !== 'directory') await unit.request('add-file', { path, isExecutable: (mode & 0o100) !== 0 })
    for await (const chunk of entry.contents)
      await unit.request('append', { base64: (chunk as Buffer).toString('base64') })
  }
  await unit.request('close-directory', {})
}
