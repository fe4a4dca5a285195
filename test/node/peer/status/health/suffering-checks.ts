/** What the commands must say while clients suffer, and afterwards (SPEC C50). The checks run on real peers and on recorded statuses. */

import assert from 'node:assert/strict'
import type { Concern, Status } from '../../../../../node/peer/status/report/status.ts'
import { formatRemedy, usualOptions } from '../../../../../src/remedy.ts'
import { isPrinted } from '../../../cli/printed-text.ts'
import { NAMES } from '../shop-hosts.ts'
import type { Row } from './suffering-rows.ts'

export interface Commands {
  /** The options of a command that asks the first peer. */
  readonly fleet: string[]
  /** The first host. */
  readonly asked: { readonly data: string }
  upstart(...args: string[]): Promise<{ code: number; text: string }>
}

/** No operator command is in transit in these tests, so `wait` does not have to allow for one. */
const WAIT = ['wait', '--for', '2m', '--settle', '1ms', '--interval', '50ms']

async function run(commands: Commands, expectedCode: number, ...args: string[]): Promise<string> {
  const { code, text } = await commands.upstart(...args)
  assert.equal(code, expectedCode, `upstart ${args.join(' ')}\n${text}`)
  return text
}

/** Asserts that a status has the advice of a row for the right host. Returns that concern. */
export function assertAdvice({ concerns = [], peers }: Status, { advice, host }: Row): Concern {
  const { peer } = peers.find(({ name }) => name === NAMES[host]) ?? assert.fail(`no peer is named ${NAMES[host]}`)
  const found = concerns.find((one) => advice.test(one.fix) && one.peers.includes(peer))
  assert.ok(found?.affectsClients, `no concern advises ${advice}: ${JSON.stringify(concerns)}`)
  return found
}

export async function assertCommandsObject(commands: Commands, row: Row, concern: Concern): Promise<void> {
  const { fleet, asked } = commands
  const status = await run(commands, 0, 'status', ...fleet)
  assert.match(status, /^\d+ things? needs? you [\s\S]*^(BAD |look) /m)
  assert.ok(isPrinted(`fix: ${formatRemedy(usualOptions(concern.remedy))}`, status), status)
  const texts = [
    status,
    await run(commands, 5, ...WAIT, ...fleet),
    await run(commands, 1, 'doctor', ...fleet),
    await run(commands, 0, 'explain', NAMES[row.host]!, ...fleet)
  ]
  await run(commands, 1, 'doctor', '--data', asked.data)
  for (const text of row.isOfVersion ? [] : texts) assert.doesNotMatch(text, /upstart (undo|abort)/)
}

/** The commands do say that all is well when it is, so the rows can fail. */
export async function assertCommandsAreCalm(commands: Commands): Promise<void> {
  const { fleet, asked } = commands
  assert.match(await run(commands, 0, 'status', ...fleet), /^nothing needs you: all 3 peers run version \d+/)
  await run(commands, 0, ...WAIT, ...fleet)
  await run(commands, 0, 'doctor', ...fleet)
  await run(commands, 0, 'doctor', '--data', asked.data)
}
