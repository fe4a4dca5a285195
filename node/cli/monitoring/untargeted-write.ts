/** Warns if `call` sends a write to whichever peer comes first, although the peers have separate data. */
import { formatRemedy, option, step, upstart } from '../../../src/remedy.ts'
import type { CallRequest } from '../../../src/versions/author-api.ts'
import { DECLARE_INTERCHANGEABLE, describeUntargetedWrite } from '../../peer/calls/sharing.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { isStrayWrite } from '../../peer/status/report/stray-writes.ts'
import type { Connection } from '../connection.ts'

/** @param words the arguments of the method, as the user typed them */
export async function warnAboutUntargetedWrite(
  connection: Pick<Connection, 'upgrade'>,
  status: Status,
  request: CallRequest,
  words: readonly string[]
) {
  if ((await isStrayWrite(connection, status, request)) !== true) return undefined
  const { class: className, version, method } = request
  const args = words.some((word) => word.startsWith('-')) ? ['--', ...words] : words
  // Scripts fill in the blank by its released name.
  const command = upstart`call ${className} ${method} --at ${version} --host PEER ${args}`
  const remedy = [
    option('repair', null, step('name the peer in future calls', command)),
    option('replace', DECLARE_INTERCHANGEABLE.when, step(DECLARE_INTERCHANGEABLE.text))
  ]
  return { text: describeUntargetedWrite(className, method), fix: formatRemedy(remedy), remedy }
}
