/** The kinds of problems that a peer reports about state that is lost, or is about to be (SPEC D44). */

import { z } from 'zod'
import { ITS_HOST, option, type Remedy, step, upstart } from '../../../src/remedy.ts'
import { onItsHost } from '../peer-remedies.ts'
import { reportedKind } from './kind-definition.ts'

/**
 * @param copiedAt the Unix time of the peer's last copy in milliseconds, or 0 if there is none
 * @param data the data directory, if the operator is on the host already
 */
export function adviseOnClosedFiles(object: string, copiedAt: number, data?: string): Remedy {
  const [flags, place] = data === undefined ? [[], ITS_HOST] : [['--data', data], undefined]
  const time = `${new Date(copiedAt).toISOString().slice(0, 19)}Z`
  const useCopy = step(`put back the peer's copy from ${time}`, upstart`rescue ${object} --use-copy ${flags}`, place)
  return [
    ...(copiedAt === 0 ? [] : [option('repair', null, useCopy)]),
    option(
      'repair',
      'to return to a backup',
      step('stop the peer and restore it', upstart`restore BACKUP --replace ${flags}`, place)
    ),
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
    title: 'files of the state were deleted while they were in use',
    facts: z.object({ isOpen: z.boolean(), copiedAt: z.int().min(0).max(Date.UTC(9999, 0)) }),
    text: ({ subject, facts }) =>
      facts.isOpen
        ? `${subject.object} keeps data in deleted files, which a crash of the peer or its host would lose`
        : `${subject.object} does not start, because its peer exited before deleted files were put back`,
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
  'backup-incomplete': reportedKind({
    title: 'the last backup lacks data that an earlier backup had',
    remedy: () => INCOMPLETE_BACKUP_REMEDY,
    example: { subject: {}, severity: 'bad', facts: {}, detail: 'Cart lacks cart.db' }
  })
}
