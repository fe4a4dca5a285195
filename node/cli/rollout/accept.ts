/** Implements `accept`, which lets a roll-out continue after a rehearsal has halted it. */
import { formatCount } from '../../../src/format.ts'
import { shortHash } from '../../../src/names.ts'
import { advise, formatCommand, upstart } from '../../../src/remedy.ts'
import { acceptanceTarget } from '../../../src/upgrade/peer-rehearsal.ts'
import { nameOf } from '../../operator/peer-status.ts'
import { listRehearsals } from '../../operator/rehearsal-status.ts'
import type { Answer } from '../command-output.ts'
import type { Connect } from '../connection.ts'
import { settledAnswer } from './command-effect.ts'
import { findEntryHash, makeStatement, type StatementOptions } from './statement.ts'

const CONSEQUENCES = {
  responses: 'peers no longer compare its responses, but lost data still halts it',
  data: 'peers no longer rehearse it'
} as const

export async function accept(connect: Connect, upgrade: string, options: StatementOptions): Promise<Answer> {
  const answer = await makeStatement(connect, options, async (ask, { describe }) => {
    const [hash, status] = [await findEntryHash(upgrade, ask), await ask()]
    const version = status.log.find((one) => one.hash === hash)?.version ?? 0
    const found = listRehearsals(status, version).filter(({ result }) => result.findings.length > 0)
    const halting = found.filter(({ result }) => result.level !== undefined)
    const level = halting.some(({ result }) => result.level === 'data') ? 'data' : 'responses'
    const command = { what: 'approve', target: acceptanceTarget(hash, level) } as const
    if (halting.length === 0) {
      const effect =
        found.length > 0
          ? { already: `the findings about version ${version} no longer halt it` }
          : { none: `no known peer has a finding about version ${version === 0 ? shortHash(hash) : version}` }
      return { settled: settledAnswer(command, effect)! }
    }
    const lines = [
      `the findings of ${formatCount(halting.length, 'rehearsal')} of version ${version} are accepted; ${CONSEQUENCES[level]}`,
      ...halting.flatMap(({ peer, result }) => result.findings.map((one) => `  ${nameOf(peer)}: ${one}`))
    ]
    describe(lines.join('\n'))
    return command
  })
  if (answer.json['injected'] !== true) return answer
  const wait = upstart`wait ${upgrade}`
  const json = { ...answer.json, remedy: advise('wait', 'follow the roll-out', wait) }
  return { ...answer, json, next: [formatCommand(wait)] }
}
