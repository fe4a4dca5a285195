/** The kinds of problems that a peer reports about state that is lost, or is about to be (SPEC D44). */

import { z } from 'zod'
import { ITS_HOST, option, type Remedy, type RemedyOption, step, upstart } from '../../../../src/remedy.ts'
import { onItsHost } from '../remedies/peer-remedies.ts'
import { reportedKind } from './kind-definition.ts'

const timeSchema = z.int().min(0).max(Date.UTC(9999, 0))
const formatTime = (at: number): string => `${new Date(at).toISOString().slice(0, 19)}Z`

/** The path becomes an argument of a command, and has to survive its publication unchanged. */
const backupPathSchema = z.string().regex(/^(\/(?:[^\s\p{C}]| (?=\S)){1,198})?$/u)
/** The time is 0 if no backup is known to be good, and the path is empty if that backup has not been found. */
const lastGoodSchema = z.object({ lastGoodAt: timeSchema, lastGoodPath: backupPathSchema })
type LastGood = z.infer<typeof lastGoodSchema>

export const describeLastGood = (backup: { at: number; path?: string | undefined } | undefined): LastGood => ({
  lastGoodAt: backup?.at ?? 0,
  lastGoodPath: backupPathSchema.safeParse(backup?.path).data ?? ''
})

/** Returns the flags and the place of a command. @param data the data directory, if the operator is on the host already */
const locate = (data: string | undefined) =>
  data === undefined ? { flags: [], place: ITS_HOST } : { flags: ['--data', data], place: undefined }

export function returnToBackup(object: string, data?: string, last = describeLastGood(undefined)): RemedyOption {
  const { flags, place } = locate(data)
  const { lastGoodAt, lastGoodPath } = last
  const command =
    lastGoodPath === ''
      ? upstart`restore BACKUP --service ${object} --replace ${flags}`
      : upstart`restore ${lastGoodPath} --service ${object} --replace ${flags}`
  const backup = lastGoodAt === 0 ? 'a backup' : `the last good backup, from ${formatTime(lastGoodAt)}`
  return option('repair', `to return to ${backup}`, step('stop the peer and restore the service', command, place))
}

export function adviseOnDamage(object: string, last: LastGood, data?: string): Remedy {
  const { place } = locate(data)
  return [
    returnToBackup(object, data, last),
    option(
      'repair',
      'to keep the later writes',
      step('stop the peer, repair the database with the ".recover" command of sqlite3, and back up again', null, place)
    ),
    option('accept', 'if the service does not need that file', step('take a backup with --accept-damage', null, place))
  ]
}

/**
 * @param copiedAt the Unix time of the peer's last copy in milliseconds, or 0 if there is none
 * @param data the data directory, if the operator is on the host already
 */
export function adviseOnClosedFiles(object: string, copiedAt: number, data?: string): Remedy {
  const { flags, place } = locate(data)
  const time = formatTime(copiedAt)
  const useCopy = step(`put back the peer's copy from ${time}`, upstart`rescue ${object} --use-copy ${flags}`, place)
  return [
    ...(copiedAt === 0 ? [] : [option('repair', null, useCopy)]),
    option('repair', 'if the files were only moved', step('move them back', null, place)),
    returnToBackup(object, data),
    option(
      'force',
      'if the data is not needed',
      step('give it up', upstart`rescue ${object} --discard ${flags}`, place)
    )
  ]
}

export const INCOMPLETE_BACKUP_REMEDY: Remedy = [
  option('inspect', 'if data is missing', step('recover it from the last complete backup', null, ITS_HOST)),
  option(
    'accept',
    'if the data was removed on purpose',
    step('delete backup-contents.json in the data directory', null, ITS_HOST)
  )
]

export const STATE_KINDS = {
  deleted: reportedKind({
    title: 'files of the state were deleted, moved or replaced while they were in use',
    facts: z.object({ isOpen: z.boolean(), copiedAt: timeSchema }),
    text: ({ subject, facts }) =>
      facts.isOpen
        ? `${subject.object} keeps data in files that were deleted, moved or replaced, which a crash of the peer would lose`
        : `${subject.object} does not start, because its peer exited before deleted or moved files were put back`,
    remedy: ({ subject: { object = '' }, facts }) =>
      facts.isOpen
        ? [
            ...onItsHost('put the files back', upstart`rescue ${object}`),
            option(
              'force',
              'if its group cannot give it a turn',
              step('skip the permit', upstart`rescue ${object} --force`, ITS_HOST)
            ),
            option(
              'force',
              'if the data is not needed',
              step('give it up', upstart`rescue ${object} --discard`, ITS_HOST)
            )
          ]
        : adviseOnClosedFiles(object, facts.copiedAt),
    explainsFailures: () => true,
    example: { subject: { object: 'Cart' }, severity: 'bad', facts: { isOpen: true, copiedAt: 0 }, detail: 'cart.db' }
  }),
  displaced: reportedKind({
    title: 'rescued files have displaced newer files',
    text: ({ subject }) => `${subject.object} no longer sees the writes in files that had replaced its deleted files`,
    remedy: () => onItsHost('recover those writes, and then remove these files from the state directory'),
    example: { subject: { object: 'Cart' }, severity: 'poor', facts: {}, detail: 'cart.db.displaced-1893456000000' }
  }),
  'backup-damaged': reportedKind({
    title: 'the last backup has found a damaged database',
    facts: lastGoodSchema,
    text: ({ subject }) => `the last backup has found a damaged database of ${subject.object}`,
    remedy: ({ subject: { object = '' }, facts }) => adviseOnDamage(object, facts),
    explainsFailures: () => true,
    example: {
      subject: { object: 'Cart' },
      severity: 'bad',
      facts: { lastGoodAt: Date.UTC(2030, 0), lastGoodPath: '/var/backups/upstart-peer/Tuesday' },
      detail: 'cart.db (database disk image is malformed)'
    }
  }),
  'backup-incomplete': reportedKind({
    title: 'the last backup lacks data that an earlier backup had',
    remedy: () => INCOMPLETE_BACKUP_REMEDY,
    example: { subject: {}, severity: 'bad', facts: {}, detail: 'Cart lacks cart.db' }
  })
}
