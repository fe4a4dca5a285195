/** Warns if `call` sends a write to whichever peer comes first, although the peers have separate data (SPEC N30). */
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { formatRemedy, option, type Remedy, step, upstart } from '../../../src/remedy.ts'
import type { CallRequest } from '../../../src/versions/author-api.ts'
import { DECLARE_INTERCHANGEABLE, describeUntargetedWrite, haveSeparateData, readSharing } from '../../calls/sharing.ts'
import type { Status } from '../../operator/status.ts'
import type { Connection } from '../connection.ts'

export interface CallWarning {
  text: string
  fix: string
  remedy: Remedy
}

/** @param words the arguments of the method, as the user typed them */
export async function warnAboutUntargetedWrite(
  connection: Pick<Connection, 'upgrade'>,
  { log, peers, separateData }: Status,
  { class: className, version, method }: CallRequest,
  words: readonly string[]
): Promise<CallWarning | undefined> {
  const logged = log.find((one) => one.version === version)
  const object = logged?.classes.find(({ name }) => name === className)?.object
  if (logged === undefined || object === undefined || separateData?.includes(object) === false) return undefined
  const hosts = peers.filter(({ left, objects }) => !left && (objects[object]?.version ?? 0) > 0)
  if (hosts.length < 2) return undefined
  // A peer of the first release does not send its upgrades. Any method may then be a write.
  const fetched = await connection.upgrade(logged.hash).catch(toRefusal)
  const upgrade =
    fetched instanceof Refusal ? undefined : fetched.envelope.content.classes.find(({ to }) => to === className)
  if (upgrade !== undefined) {
    if (upgrade.interface.methods[method]?.kind !== 'mutator') return undefined
    // Peers of earlier releases do not report `separateData`, but the manifest shows whether a class is replicated.
    const sharing = readSharing(upgrade, undefined)
    if (separateData === undefined && !haveSeparateData(hosts.map(({ group }) => ({ group, sharing }))))
      return undefined
  }
  const args = words.some((word) => word.startsWith('-')) ? ['--', ...words] : words
  const command = upstart`call ${className} ${method} --at ${version} --to PEER ${args}`
  const remedy = [
    option('repair', null, step('name the peer in future calls', command)),
    option('replace', DECLARE_INTERCHANGEABLE.when, step(DECLARE_INTERCHANGEABLE.text))
  ]
  return { text: describeUntargetedWrite(className, method), fix: formatRemedy(remedy), remedy }
}
