/** Implements `rescue`, which has the local peer put back the deleted files of an object, or give them up (SPEC D44). */
import { resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { nameSchema } from '../../../src/names.ts'
import { advise, formatCommand, option, step, upstart } from '../../../src/remedy.ts'
import { adviseOnClosedFiles } from '../../operator/problems/state-kinds.ts'
import { askAboutFiles } from '../../relocation/backup/whole-state.ts'
import { checkPeerExists } from '../../store/data-directory.ts'
import { listStatePaths, type RescueResponse, showStatePath } from '../../store/rescue-files.ts'
import { type Answer, EXIT_CODES, printMessage, type Terminal, withNotes } from '../command-output.ts'
import { conflict } from '../options.ts'

export interface RescueOptions {
  data: string
  for: number
  discard?: boolean
  useCopy?: boolean
  force?: boolean
}

/** The peer needs a moment to read a request, however short the time limit is. */
const READING_MS = 2_000

const refuseUnknown = (object: string): Refusal =>
  new Refusal('Usage', `this peer has no service named ${object}`, {
    fix: advise('inspect', 'look up its name', upstart`status`)
  })

export async function rescue(object: string, options: RescueOptions, terminal: Terminal): Promise<Answer> {
  const data = resolve(options.data)
  if (options.discard && options.useCopy) throw conflict('--discard gives up the copy that --use-copy would put back')
  checkPeerExists(data)
  if (!nameSchema.safeParse(object).success) throw refuseUnknown(object)
  const response = await ask(data, object, options, terminal)
  const { outcome, reason, paths, copiedAt } = response
  if (outcome === 'unknown') throw refuseUnknown(object)
  if (outcome === 'closed')
    throw new Refusal('DamagedStore', `the peer has exited before it could put back ${listStatePaths(paths)}`, {
      fix: adviseOnClosedFiles(object, copiedAt ?? 0, data)
    })
  if (outcome !== 'failed') return describe(object, data, response)
  const flags = [...(options.discard ? ['--discard'] : []), '--force', '--data', data]
  throw new Refusal('HostFailed', `the files of ${object} are still deleted: ${reason}`, {
    fix: [
      ...advise('repair', 'correct the cause, and run the command again'),
      option(
        'force',
        'if a hook cannot succeed',
        step('skip the permit and the hooks', upstart`rescue ${object} ${flags}`)
      )
    ]
  })
}

async function ask(data: string, object: string, options: RescueOptions, terminal: Terminal): Promise<RescueResponse> {
  const action = options.discard ? 'discard' : options.useCopy ? 'use copy' : 'rescue'
  const request = {
    object,
    action,
    isForced: options.force === true,
    until: Date.now() + READING_MS + options.for
  } as const
  let said = ''
  const waiting = (reason: string): void => {
    if (reason !== said && reason !== '') printMessage(terminal, `waiting: ${reason}`)
    said = reason
  }
  const interruption = new AbortController()
  const interrupt = (): void => interruption.abort()
  process.on('SIGINT', interrupt)
  const response = await askAboutFiles(data, request, waiting, interruption.signal).finally(() =>
    process.off('SIGINT', interrupt)
  )
  if (response !== undefined) return response
  if (interruption.signal.aborted)
    throw new Refusal('HostFailed', `the command was interrupted, so ${object} restarts only if it had begun to`, {
      fix: 'run the command again'
    })
  throw new Refusal('Unreachable', `the peer in ${data} does not respond`, {
    fix: 'if it is stopped, start it and run the command again. If it runs an earlier release, do not stop it before you have copied the files from /proc/PID/fd of the service'
  })
}

function describe(object: string, data: string, response: RescueResponse): Answer {
  const { outcome, reason, paths, copiedAt, displaced = [] } = response
  const json = { outcome, object, files: paths.map(showStatePath), reason }
  if (outcome === 'intact') return { json, text: `the peer has found no deleted file that ${object} still uses` }
  const code = EXIT_CODES['time is over']
  if (outcome === 'time is over')
    return {
      json,
      code,
      text: `time is over: ${object} did not get its turn (${reason}). To restart it without a permit, add --force`
    }
  const done = `${outcome === 'discarded' ? 'given up' : 'put back'}: ${listStatePaths(paths)}`
  const next = [formatCommand(upstart`logs ${object} --data ${data}`)]
  const answer =
    reason === ''
      ? { json, text: `${done}\n${object} has restarted and is serving` }
      : { json, code, next, text: `${done}\ntime is over: ${object} is not serving yet (${reason})` }
  if (outcome === 'discarded') return answer
  return withNotes(answer, [
    ...(copiedAt === undefined
      ? []
      : [
          `writes since ${new Date(copiedAt).toISOString()} are lost. The copy was made while ${object} was running, so check its integrity`
        ]),
    ...(displaced.length === 0 ? [] : [`newer files had the same names, and are kept as ${listStatePaths(displaced)}`]),
    `any deleted file that ${object} did not have open can come only from a backup`
  ])
}
