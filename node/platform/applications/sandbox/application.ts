/**
 * Runs a program from a service file (SPEC Y30 to Y32). Such an application is an ordinary program with a directory, whose
 * migration and rollback are generated. The peer runs this code, and bundles only call it (`compiled-entry.ts`).
 */

import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { errorMessage } from '../../../../src/error-codes.ts'
import { FIRST_INSTALLATION, UNPACK_EARLY } from '../../../../src/http-method.ts'
import { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import type { Volumes } from '../../../../src/upgrade/application/volumes.ts'
import type { ObjectProgram } from '../../../../src/upgrade/program.ts'
import type { HostedObject, ObjectContext } from '../../../../src/versions/author-api.ts'
import { inPlace } from '../../../../src/versions/in-place-transform.ts'
import { makeDirectories, moveDurably } from '../../../base/files/directories.ts'
import { removeTreeSync } from '../../../base/files/removed-trees.ts'
import { PACKAGES } from '../../../base/files/state-files.ts'
import { installWithoutCache, type PackedFiles } from '../../../library/program/installation.ts'
import { describeInstallation, noChanges } from '../../../library/program/installation-plan.ts'
import {
  fingerprint,
  isMissing,
  RECORD,
  readRecord,
  writeRecord
} from '../../../library/program/installation-record.ts'
import { checkNodeVersion } from '../../../library/program/named-node.ts'
import { objectOf, type Supervision } from '../../../library/program/object.ts'
import type { Seals } from '../../../peer/process-protocol/code-seals.ts'
import { type ApplicationCommands, NOT_RUN, runDataCommand } from './application-commands.ts'
import { readMigration, recordHop, writeMigration } from './application-record.ts'
import { ApplicationRollback, type OlderCode } from './application-rollback.ts'
import { ApplicationUpgrade } from './application-upgrade.ts'
import { CodeDirectory, findLentCode } from './code-directory.ts'
import type { ApplicationCode } from './fresh-directory.ts'
import { placeInitialContents } from './initial-contents.ts'
import { createDataDirectories } from './kept-files.ts'
import { addMissing, unparkInPlace, unparkState } from './parked-state.ts'
import { createStandIns, linkVolumes } from './volume-links.ts'

/** The static property that holds an application's code. The rollback of a later version reads it, so it is a released format. */
const CODE = Symbol.for('upstart-peer.application-code')

type ObjectClass = new (context: ObjectContext) => HostedObject
type InstallationContext = Pick<ObjectContext, 'peer' | 'group' | 'version' | 'directory' | 'log'>

/** Creates a class whose objects run the application. @param bundle the directory that contains the archive */
export function applicationOf(
  program: ObjectProgram & ApplicationCommands,
  bundle: string,
  packed: PackedFiles,
  supervision?: Supervision,
  seals?: Seals,
  volumeTargets?: Volumes
) {
  const { application, environment } = program
  const code: ApplicationCode = { application, environment, bundle, packed, seals }
  /** The record of a large application takes a while to read, and the start is part of the downtime. */
  let installedIn: string | undefined
  let unpacked: CodeDirectory | undefined
  return class extends objectOf(program, bundle, undefined, supervision) {
    static [CODE] = code
    /** The transform function that takes the state of any earlier version to this version. */
    static upgrade = inPlace((context) => new ApplicationUpgrade(code, context))
    static [UNPACK_EARLY] = async ({ directory }: InstallationContext) => {
      unpacked = await CodeDirectory.update(directory + PACKAGES, code)
    }
    static [FIRST_INSTALLATION] = async (context: InstallationContext) => {
      if (unpacked !== undefined) await joinAdopted(unpacked, code, context)
      unpacked = undefined
      await installIfMissing(code, context)
      installedIn = context.directory
    }
    readonly #context: ObjectContext

    constructor(context: ObjectContext) {
      super(context)
      this.#context = context
    }

    override async start(): Promise<void> {
      // Not every host calls `FIRST_INSTALLATION`.
      if (installedIn !== this.#context.directory) await installIfMissing(code, this.#context)
      linkVolumes(this.#context.directory, volumeTargets)
      await super.start!()
    }
  } as ObjectClass & { upgrade: () => never }
}

/** Installs the code unless it is there, and creates the directories of the data. It runs no command of the application. */
export async function installCode(code: ApplicationCode, directory: string) {
  makeDirectories(directory)
  const installed = await placeCode(code, directory)
  code.seals?.report(null)
  createDataDirectories(directory, code.application.data)
  return installed
}

/**
 * Moves the code that was unpacked in advance to the adopted data (SPEC Z17). Only the outermost entries are renamed. The data does
 * not move and the record is written last, so after a crash `placeCode` finds all of the data, and adds the code that is missing.
 */
async function joinAdopted(
  unpacked: CodeDirectory,
  { packed }: ApplicationCode,
  { directory, log }: InstallationContext
): Promise<void> {
  const draft = directory + PACKAGES
  // A record shows that an earlier attempt has installed code here, which `placeCode` has to compare with this version.
  const occupied = isMissing(directory, RECORD) ? await addMissing(draft, directory) : undefined
  // `placeCode` also decides about anything that is in the place of a shipped directory.
  if (occupied?.every((path) => unpacked.files.has(path))) {
    unpacked.record({ dropped: new Map(), history: [packed.sha256] }, directory)
    const kept = occupied.filter((path) => fingerprint(join(directory, path)) !== unpacked.files.get(path))
    for (const message of describeInstallation({ ...noChanges(), kept })) log(message)
  }
  removeTreeSync(draft)
}

/** Returns the outcome if the files had to be merged with others. */
async function placeCode(code: ApplicationCode, directory: string) {
  const { bundle, packed, seals } = code
  const record = readRecord(directory)
  if (record.sha256 === packed.sha256) return undefined
  const lent = seals && findLentCode(directory)
  if (readdirSync(directory).length === 0) {
    // The directory gets all files at once, so a crash cannot leave some that look like the service's own.
    const draft = lent ?? directory + PACKAGES
    const installed = await CodeDirectory.update(draft, code)
    installed.record({ dropped: new Map(), history: [packed.sha256] })
    moveDurably(draft, directory)
    return undefined
  }
  // These files come from an adoption or from a numbered version, so no record says which of them are data.
  if (record.parked?.sha256 !== packed.sha256)
    return await installWithoutCache(bundle, packed, directory, directory + PACKAGES)
  if (lent !== undefined && existsSync(lent)) await unparkState(directory, code, record)
  else await unparkInPlace(directory, code, record)
  return undefined
}

/**
 * Installs the code and runs `migrate`, unless a transform function or an earlier start has done so. The record of the migration
 * is written last, so an interrupted installation is repeated.
 * @throws Error if `migrate` fails, or has been interrupted on adopted data
 */
async function installIfMissing(code: ApplicationCode, context: InstallationContext): Promise<void> {
  const { application, packed } = code
  const { directory, log } = context
  const earlier = readMigration(directory)
  if (earlier?.unfinished !== undefined)
    throw new Error(`${earlier.unfinished}. The copied data may be partly migrated, so adopt the service again`)
  const isAdopted = earlier === undefined && application.data.some((path) => !isMissing(directory, path))
  const installed = await installCode(code, directory)
  for (const message of installed?.messages ?? []) log(message)
  if (earlier?.archive === packed.sha256) return
  await checkNodeVersion(code, directory)
  createStandIns(directory, application.volumes)
  const data = [...new Set([...(earlier?.data ?? []), ...application.data])]
  const received = placeInitialContents(directory, new ApplicationPaths({ data, scratch: [] }), earlier, log)
  // The rollback of a numbered version starts this code on the current data, like any other rollback.
  const isDue = application.migrate !== undefined && installed?.isReturn !== true
  // Any other state is discarded with a failed attempt, but the peer hands adopted data to the next attempt as it is.
  const markUnfinished = (unfinished: string): void => {
    if (isDue && isAdopted) writeMigration(directory, { archive: '', data, unfinished })
  }
  try {
    markUnfinished('"migrate" was interrupted')
    const { isDataChanged, period } = isDue ? await runDataCommand('migrate', code, context) : NOT_RUN
    const facts = recordHop(earlier, [0, context.version], isDataChanged)
    writeMigration(directory, { archive: packed.sha256, ...facts, data, migrated: period, received })
  } catch (error) {
    markUnfinished(errorMessage(error))
    throw error
  } finally {
    // The peer takes whatever is newer than this record for the writes of clients (SPEC L22).
    writeRecord(directory, readRecord(directory))
  }
}

export const codeOf = (Class: object): ApplicationCode | undefined => (Class as { [CODE]?: ApplicationCode })[CODE]

/**
 * Creates the transform function of a rollback.
 * @param Former the restored class, which need not be an application
 * @param newer the commands of the version that is rolled back
 * @param archive where the restored version's files are, if it has any
 * @param version the number of the restored version
 */
export function rollbackTo(Former: object, newer: ApplicationCommands, archive: OlderCode['archive'], version: number) {
  return inPlace((context) => new ApplicationRollback(newer, { code: codeOf(Former), archive, version }, context))
}
