/** The ways on from a version that must not stay: a rollback, or a corrected version. Each option works in the state that the upgrade log shows. */
import { option, type Remedy, type RemedyOption, step, upstart } from '../../src/remedy.ts'
import type { Status } from './status.ts'

type Log = Pick<Status, 'log' | 'fork'>

/** Returns the option that ships a corrected version in place of a faulty, aborted or forked one. */
export function replaceVersion({ log }: Log, version: number, when: string | null): RemedyOption {
  const isInForce = log.some((one) => one.version === version && !one.aborted)
  return option(
    'replace',
    when,
    ...(isInForce ? [step(`stop version ${version}`, upstart`abort ${version}`)] : []),
    step('generate the next version', upstart`init --running`),
    step('correct it and deploy it', upstart`deploy`)
  )
}

/** Returns the ways on from a faulty version: its successor if it has one, or else a rollback where that is possible, and a correction. */
export function leaveVersion(status: Log, version: number, when: string | null): Remedy {
  const { log } = status
  const faulty = log.find((one) => one.version === version)
  const successor = log.findLast(({ aborted, replaces }) => !aborted && replaces.includes(faulty?.hash ?? ''))
  if (successor !== undefined)
    return [
      option(
        'wait',
        null,
        step(`wait for version ${successor.version}, which replaces it`, upstart`wait ${successor.version}`)
      )
    ]
  if (version === 1 || log.at(-1) !== faulty || faulty?.rollback === false)
    return [replaceVersion(status, version, when)]
  return [
    option('roll-back', when, step('roll back', upstart`undo`)),
    replaceVersion(status, version, 'to correct it instead')
  ]
}
