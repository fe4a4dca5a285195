/** The kinds of problems that a peer reports about the patches of its host (SPEC C65). */

import { z } from 'zod'
import { ITS_HOST, option, type Remedy, type RemedyStep, step, system, upstart } from '../../../../src/remedy.ts'
import { findRepairSettings, patchHost } from '../remedies/patch-remedies.ts'
import { findPatchSettings, patchCommand } from '../remedies/peer-remedies.ts'
import { isGone } from '../report/peer-status.ts'
import type { PeerStatus, Status } from '../report/status.ts'
import { reportedKind } from './kind-definition.ts'
import type { Problem } from './problem.ts'

const failureSchema = z.enum(['installation', 'restart', 'interrupted', 'not ready', 'reboot', 'unreadable'])
export type PatchFailure = z.infer<typeof failureSchema>

/** The one package that is at fault, and its version before the patch. */
export const revertibleSchema = z.object({
  package: z.string().regex(/^[a-z0-9][a-z0-9+.-]{1,99}$/),
  from: z.string().regex(/^\d[A-Za-z0-9.+:~-]{0,99}$/)
})

const failedSchema = revertibleSchema
  .partial()
  .extend({ cause: failureSchema, hasStopped: z.boolean(), isUnattended: z.boolean() })

const CAUSES: Readonly<Record<PatchFailure, string>> = {
  installation: 'a package could not be installed',
  restart: 'the services could not be restarted',
  interrupted: 'it was interrupted',
  'not ready': 'a service did not return',
  reboot: 'the host still needs a reboot',
  unreadable: 'its record cannot be read'
}

const hostIn = ({ subject }: Pick<Problem, 'subject'>, { peers }: Status): PeerStatus | undefined =>
  peers.find(({ peer }) => peer === subject.peer)

/** With its name, this host would get the update that has failed elsewhere. Without names, the command stops at the failed host. */
function patchNow(problem: Pick<Problem, 'subject'>, status: Status, text: string): RemedyStep {
  const host = hostIn(problem, status)
  const settings = findPatchSettings(status, host)
  const hasFailed = status.peers.some((one) => !isGone(one) && one.patch?.last?.state === 'failed')
  if (!hasFailed) return step(text, patchHost(host, settings))
  return step('repair the host whose patch has failed, and then patch the others', patchCommand([], settings))
}

const TIMER_LOG = system`journalctl --unit upstart-autopatch`

function remedyForFailure(problem: Problem<z.infer<typeof failedSchema>>, status: Status): Remedy {
  const { cause, package: name, from, isUnattended } = problem.facts
  const host = hostIn(problem, status)
  const again = step('patch the host again', patchHost(host, findRepairSettings(status, host)))
  if (cause === 'interrupted' || cause === 'unreadable') return [option('repair', null, again)]
  if (cause === 'reboot')
    return [option('repair', null, step('make the boot loader start the newest kernel', null, ITS_HOST), again)]
  const isKnown = name !== undefined && from !== undefined
  const revert = isKnown
    ? upstart`maintain -- apt-get install --allow-downgrades ${name}=${from}`
    : upstart`maintain -- apt-get install --allow-downgrades PACKAGE=VERSION`
  const hold = isKnown ? system`apt-mark hold ${name}` : system`apt-mark hold PACKAGE`
  return [
    option(
      'inspect',
      null,
      step('read the log', isUnattended ? TIMER_LOG : system`cat /var/lib/upstart-patch/log`, ITS_HOST)
    ),
    option('repair', 'once the cause or the update is corrected', again),
    option(
      'repair',
      'to do without the update',
      step('revert it', revert, ITS_HOST),
      step('skip it on every host', hold),
      // The status leaves out an option that repeats the command of another one.
      step('patch the host again, which confirms the repair')
    )
  ]
}

export const PATCH_KINDS = {
  'patch-failed': reportedKind({
    title: 'a patch of the host has failed',
    publicCause: ({ cause }) => CAUSES[failureSchema.safeParse(cause).data!],
    facts: failedSchema,
    text: ({ facts: { cause, packages } }) =>
      cause === 'installation' && packages !== ''
        ? `a patch could not install ${packages}`
        : `the patch${packages === '' ? '' : ` of ${packages}`} has failed, because ${CAUSES[cause]}`,
    remedy: remedyForFailure,
    explainsFailures: ({ facts }) => facts.hasStopped,
    example: {
      subject: {},
      severity: 'bad',
      facts: {
        cause: 'installation' as PatchFailure,
        hasStopped: false as boolean,
        isUnattended: false as boolean,
        packages: 'libssl3',
        ...({ package: 'libssl3', from: '3.0.15-1' } as Partial<z.infer<typeof revertibleSchema>>)
      }
    }
  }),
  'patch-skipped': reportedKind({
    title: 'the last attempt to patch the host ended before its installation',
    remedy: (problem, status) => [
      option(
        'repair',
        null,
        step('correct the cause', null, ITS_HOST),
        patchNow(problem, status, 'wait for its timer, or run')
      )
    ],
    example: { subject: {}, severity: 'poor', facts: {}, detail: 'apt-get exited with code 100' }
  }),
  'patch-missed': reportedKind({
    title: 'the host has repeatedly missed its window for patches',
    remedy: (problem, status) => [
      option('inspect', null, step('read why', TIMER_LOG, ITS_HOST)),
      option('repair', null, patchNow(problem, status, 'patch the host now')),
      option('repair', 'if the window is too short', step('install the timers again with a longer --within'))
    ],
    example: { subject: {}, severity: 'poor', facts: {}, detail: 'upgrades are paused' }
  })
}
