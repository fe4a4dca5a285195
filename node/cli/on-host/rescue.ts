/** Implements `rescue`, which has the local peer put back the deleted files of an object, or give them up (SPEC D44). */
import { resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { formatCount } from '../../../src/format.ts'
import { nameSchema } from '../../../src/names.ts'
import { advise, formatCommand, formatRemedy, option, step, upstart } from '../../../src/remedy.ts'
import { adviseOnClosedFiles, returnToBackup } from '../../peer/status/problems/state-kinds.ts'
import { checkPeerExists } from '../../peer/store/data-directory.ts'
import {
  type DatabaseCheck,
  isServingAgain,
  isUnusedStore,
  lacksData,
  listStatePaths,
  type RescueResponse,
  showStatePath
} from '../../peer/store/rescue-files.ts'
import { askAboutFiles } from '../../platform/backups/whole-state.ts'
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
    fix: 'if it is stopped, start it and run the command again. If it is running, do not stop it before you have copied the files from /proc/PID/fd of the service'
  })
}

function describe(object: string, data: string, response: RescueResponse): Answer {
  const { outcome, reason, paths } = response
  const json = { outcome, object, files: paths.map(showStatePath), reason }
  if (outcome === 'intact') return { json, text: `the peer has found every open file of ${object} in its place` }
  const code = EXIT_CODES['time is over']
  if (outcome === 'time is over')
    return {
      json,
      code,
      text: `time is over: ${object} did not get its turn (${reason}). To restart it without a permit, add --force`
    }
  const next = [formatCommand(upstart`logs ${object} --data ${data}`)]
  const late = `time is over: ${object} is not serving yet (${reason})`
  if (outcome === 'rescued') return describeRescue(object, data, response, { json, code, next, text: late })
  const done = `given up: ${listStatePaths(paths)}`
  return isServingAgain(response)
    ? { json, text: `${done}\n${object} has restarted and is serving` }
    : { json, code, next, text: `${done}\n${late}` }
}

/** @param late the answer for a service that is not serving yet */
function describeRescue(object: string, data: string, response: RescueResponse, late: Answer): Answer {
  const { reason, paths, copiedAt, displaced = [], missing = [], databases = [] } = response
  const unchecked = paths.filter((path) => !databases.some((one) => path === one.path || path === `${one.path}-wal`))
  const lines = [
    `put back: ${listStatePaths(paths)}`,
    ...databases.filter((one) => !isUnusedStore(one, paths)).map(describeCheck),
    ...(unchecked.length === 0 ? [] : [`not checked: the contents of ${listStatePaths(unchecked)}`]),
    ...(missing.length === 0 ? [] : [`could not bring back: ${listStatePaths(missing)}`])
  ]
  const json = {
    ...late.json,
    missing: missing.map(showStatePath),
    databases: databases.map((one) => ({ ...one, path: showStatePath(one.path) }))
  }
  const ending = (last: string): string => [...lines, last].join('\n')
  const isVerified = unchecked.length === 0 && databases.every(({ verdict }) => verdict === 'sound')
  const restarted = `${object} has restarted${isVerified ? ' and is serving' : '; check that it has its data'}`
  let answer: Answer = isServingAgain(response)
    ? { json, text: ending(restarted) }
    : { ...late, json, text: ending(late.text) }
  if (lacksData(response, paths)) {
    const remedy = [returnToBackup(object, data)]
    const state = isServingAgain(response) ? 'has restarted, but may lack data' : `is not serving (${reason})`
    const text = ending(`incomplete: ${object} ${state}; ${formatRemedy(remedy)}`)
    answer = { json: { ...json, outcome: 'incomplete', remedy }, text, failed: true }
  }
  return withNotes(answer, [
    ...(copiedAt === undefined ? [] : [`writes since ${new Date(copiedAt).toISOString()} may be lost`]),
    ...(displaced.length === 0 ? [] : [`other files had the same names, and are kept as ${listStatePaths(displaced)}`]),
    `any other deleted file that ${object} did not have open can come only from a backup`
  ])
}

function describeCheck({ path, verdict, reason, rows = 0 }: DatabaseCheck): string {
  const name = showStatePath(path)
  if (verdict === 'damaged') return `damaged: ${name} (${reason})`
  if (verdict !== 'sound') return `not checked: ${name} (${reason})`
  return rows === 0
    ? `empty: ${name} has no rows`
    : `verified: ${name} passes SQLite's quick check, and has ${formatCount(rows, 'row')}`
}
