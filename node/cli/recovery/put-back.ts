/** Shows what a recovery would put back, asks, signs the order, and waits for its result (SPEC L57). */

import { setTimeout as delay } from 'node:timers/promises'
import { Refusal, UsageRefusal } from '../../../src/errors.ts'
import { shortHash } from '../../../src/names.ts'
import { advise, option, type Remedy, step, upstart } from '../../../src/remedy.ts'
import { formatDuration, formatTime } from '../../../src/schedule/duration.ts'
import { quoted } from '../../../src/shell-words.ts'
import type { Selection } from '../../../src/statements/recovery-order.ts'
import { writeWhole } from '../../base/files/whole-file.ts'
import {
  findFormatObstacle,
  type HostStates,
  type Lack,
  labelOf,
  type Survey
} from '../../peer/status/applications/recovery-report.ts'
import { withNextSteps } from '../authoring/next-steps.ts'
import { type Answer, askYesOrNo, EXIT_CODES, printMessage, type Terminal, withNotes } from '../command-output.ts'
import { toUnreachable } from '../connection.ts'
import { countLeft, listReturns, toJson } from './lack-lines.ts'
import type { RecoveryHost } from './recovery-host.ts'

const POLL_MS = 200
const MAY_RETURN =
  'A host cannot tell the damage from what users did on purpose, so data that they have cleared, deleted or had erased can return too.'

/** Writes a selection as the arguments of the command. */
function toWords(
  { states }: HostStates,
  { state, only, overwrite, unchangedSince, damagedBy, ids, renamed = [], migrations }: Selection
): string[] {
  const label = (name: string): string => labelOf(states.find((one) => one.name === name)!, states)
  return [
    ...['--from', label(state)],
    ...only.flatMap((one) => ['--only', one]),
    ...(damagedBy === undefined ? [] : ['--damaged-by', String(damagedBy)]),
    ...(overwrite === true && damagedBy === undefined ? ['--overwrite'] : []),
    ...(unchangedSince === undefined ? [] : ['--unchanged-since', label(unchangedSince)]),
    ...(ids === undefined ? [] : ['--ids', ids]),
    ...renamed.flatMap((names) => ['--renamed', names.join('=')]),
    ...(migrations === undefined ? [] : ['--migrations', migrations])
  ]
}

class PuttingBack {
  readonly #host: RecoveryHost
  readonly #described: HostStates
  readonly #selection: Selection

  constructor(host: RecoveryHost, described: HostStates, selection: Selection) {
    this.#host = host
    this.#described = described
    this.#selection = selection
  }

  again(when: string, change: Partial<Selection> = {}, ...more: string[]): Remedy {
    const words = toWords(this.#described, { ...this.#selection, ...change })
    return advise('repair', `${when}, run`, this.#host.commandWith(...words, ...more))
  }

  get from(): string[] {
    return toWords(this.#described, { state: this.#selection.state, only: [] })
  }

  get #download(): Remedy {
    return advise(
      'inspect',
      'to get the earlier data itself, run',
      this.#host.commandWith(...this.from, '--out', 'DIRECTORY')
    )
  }

  /** @throws Refusal if the earlier data may have another format */
  checkFormat(survey: Survey): void {
    const obstacle = findFormatObstacle(survey, this.#selection)
    if (obstacle === undefined) return
    const fix = [
      ...this.again('if it has changed the format, and is correct', { migrations: 'all' }),
      ...this.again('if it has kept the format', { migrations: 'forms' }),
      ...this.#download
    ]
    throw new Refusal('NoKeptData', `nothing was put back: ${obstacle}`, { fix })
  }

  /** Says how the selected data that is left can return too. */
  adviseOn(lacks: readonly Lack[]): Remedy {
    const has = (test: (lack: Lack) => boolean, remedy: Remedy): Remedy => (lacks.some(test) ? remedy : [])
    const isDropped = ({ unit, obstacle, missing }: Lack): boolean =>
      unit === 'row' && obstacle !== undefined && missing > 0
    const mayAsk = this.#selection.ids === undefined
    return [
      ...has(
        (one) => mayAsk && one.doubtful > 0,
        this.again('if the ids are still those of the earlier data', { ids: 'same' })
      ),
      ...has(
        (one) => mayAsk && one.doubtful > 0 && one.unit === 'row',
        this.again('if later rows have taken them, so that the earlier rows need new ids', { ids: 'reused' })
      ),
      ...has(isDropped, [
        option('repair', 'if it was dropped', step('deploy a release that creates it again, and repeat this command')),
        ...this.again('if it has another name', {}, '--renamed', 'OLD=NEW')
      ]),
      ...has((one) => countLeft(one) + one.edited > 0, this.#download)
    ]
  }

  /** Says which later edits `--overwrite` would take back, and how to keep them. */
  warn(): string[] {
    const { overwrite, unchangedSince, damagedBy } = this.#selection
    if (overwrite !== true || damagedBy !== undefined) return [MAY_RETURN]
    const since = this.#described.states.find(({ name }) => name === unchangedSince)
    const when = since === undefined ? 'since' : `until ${formatTime(since.stoppedAt)}, while the faulty version ran`
    const ways = 'If a migration has done the damage, use --damaged-by VERSION instead, which keeps them.'
    return [MAY_RETURN, `--overwrite also takes back the edits that users have made to these values ${when}. ${ways}`]
  }

  /** @param hash that of the order, if the recovery has taken place */
  conclude({ lacks, isComplete }: Pick<Survey, 'lacks' | 'isComplete'>, headline: string, hash?: string): Answer {
    const isLeft = !isComplete || lacks.some((one) => countLeft(one) > 0)
    const outcome = isLeft ? 'waits for you' : hash === undefined ? 'nothing to do' : 'done'
    const text = [headline, ...listReturns(lacks, this.#selection.overwrite === true, hash !== undefined)].join('\n')
    const code = EXIT_CODES[isLeft ? 'waits for you' : 'done']
    const look = advise('inspect', 'to see what the present lacks, run', this.#host.commandWith(...this.from))
    const next = outcome === 'nothing to do' ? look : this.adviseOn(lacks)
    return withNextSteps({ json: { outcome, hash, lacks: toJson(lacks) }, text, code }, next)
  }

  /** Resolves with undefined when the time is over. @throws Refusal unless the host has recovered the data */
  async awaitResult(hash: string, forMs: number, terminal: Terminal): Promise<HostStates['last']> {
    const { name } = this.#host
    const deadline = performance.now() + forMs
    for (let shown: string | undefined; performance.now() < deadline; await delay(POLL_MS)) {
      const described = await this.#host.describe().catch(toUnreachable)
      if (described instanceof Refusal)
        throw new Refusal('Unreachable', `${name} stopped responding, and has either all of the data back or none`, {
          fix: this.again('once it responds again')
        })
      const { last, isServing, waitsFor } = described
      if (last?.order === hash && last.outcome === 'failed')
        throw new Refusal(
          'HostFailed',
          `${name} keeps its data as it was, because the recovery failed: ${last.reason}`,
          {
            fix: [...this.again('once the cause is corrected'), ...this.#download]
          }
        )
      // The commit comes just before the start, and a version that crashes may never be seen serving.
      if (last?.order === hash && (isServing || shown === hash)) return last
      if (last?.order === hash) shown = hash
      else if (waitsFor !== undefined && waitsFor !== shown) {
        shown = waitsFor
        printMessage(terminal, `${name}: ${waitsFor}`)
      }
    }
    return undefined
  }
}

export async function putBack(
  host: RecoveryHost,
  described: HostStates,
  selection: Selection,
  { yes, for: forMs }: { yes?: boolean; for: number },
  terminal: Terminal
): Promise<Answer> {
  const { name, object } = host
  const putting = new PuttingBack(host, described, selection)
  const survey = await host.survey(selection)
  putting.checkFormat(survey)
  const { lacks } = survey
  const skipped = survey.skipped.map((one) => `not compared: ${one}`)
  const [unknown] = survey.unmatched
  if (unknown !== undefined)
    throw new Refusal('NoKeptData', `that state of ${object} has no item ${quoted(unknown)}`, {
      fix: advise('inspect', 'to see the items of each state, run', host.commandWith())
    })
  if (lacks.every(({ returned }) => returned === 0))
    return withNotes(putting.conclude(survey, `there is nothing to put back into ${object} on ${name}`), skipped)
  const preview = listReturns(lacks, selection.overwrite === true, false)
  for (const line of [`${object} on ${name}:`, ...preview, ...skipped, ...putting.warn()]) printMessage(terminal, line)
  if (yes !== true && (await askYesOrNo(terminal, 'Put this back? Clients wait as they do for a release.')) !== true)
    throw new UsageRefusal('NotConfirmed', 'nothing was put back, because that was not confirmed', {
      fix: [...putting.again('to put it back', {}, '--yes'), ...putting.adviseOn(lacks)]
    })
  const { at, incarnation, version } = await host.describe()
  if (version !== described.version)
    throw new Refusal('NoKeptData', `${name} has moved to version ${version} meanwhile`, {
      fix: putting.again('to look again')
    })
  const { bytes, hash } = host.sign('recover', { ...selection, incarnation, version }, at)
  if (!host.hasReleaseKeys) await leaveForSigning(bytes, hash)
  await host.control.injectDirective(bytes)
  const result = await putting.awaitResult(hash, forMs, terminal)
  if (result !== undefined)
    return putting.conclude(
      { ...survey, lacks: result.lacks ?? [] },
      `recovered ${object} on ${name}, which also keeps the state from before`,
      hash
    )
  const text = `time is over: after ${formatDuration(forMs)}, ${name} has not yet reported a result`
  const waiting = { json: { outcome: 'time is over', hash }, text, code: EXIT_CODES['time is over'] }
  return withNextSteps(waiting, putting.again('to see what is still lacking'))
}

async function leaveForSigning(bytes: Uint8Array, hash: string): Promise<never> {
  const path = `recover-${shortHash(hash)}.json`
  await writeWhole(path, bytes)
  const steps = [
    step('have the holders of the release keys sign it within a day', upstart`sign ${path} --key KEYFILE`),
    step('send it', upstart`inject ${path}`)
  ]
  throw new Refusal('UnderThreshold', 'the recovery needs the release keys, so it has not begun', {
    fix: [option('proceed', null, ...steps)]
  })
}
