/** Tells from a peer's status whether a client's call without a target is a write that a later call may not find. */

import { errorMessage } from '../../../../src/error-codes.ts'
import { Refusal, toRefusal } from '../../../../src/errors.ts'
import type { CallRequest } from '../../../../src/versions/author-api.ts'
import type { UpgradeFile } from '../../bundles/upgrade-file.ts'
import { describeUntargetedWrite } from '../../calls/sharing.ts'
import type { Status } from './status.ts'

export interface UpgradeSource {
  upgrade(hash: string): Promise<Pick<UpgradeFile, 'envelope'>>
}

/** Returns undefined if the data is not separate at present, which can change when more peers run the class. */
export async function isStrayWrite(
  source: UpgradeSource,
  { log, peers, separateData }: Status,
  { class: className, version, method }: CallRequest
): Promise<boolean | undefined> {
  const logged = log.find((one) => one.version === version)
  const object = logged?.classes.find(({ name }) => name === className)?.object
  if (logged === undefined || object === undefined || !separateData.includes(object)) return undefined
  const hosts = peers.filter(({ left, objects }) => !left && (objects[object]?.version ?? 0) > 0)
  if (hosts.length < 2) return undefined
  const fetched = await source.upgrade(logged.hash).catch(toRefusal)
  // Without the manifest, any method may be a write.
  if (fetched instanceof Refusal) return true
  const upgrade = fetched.envelope.content.classes.find(({ to }) => to === className)
  return upgrade?.interface.methods[method]?.kind === 'mutator'
}

const warn = (text: string): void => process.emitWarning(text, { code: 'UPSTART_UNTARGETED_WRITE' })

/** Emits one process warning for each method. The checks run next to the calls, so they neither delay nor reorder any call. */
export class StrayWriteWarnings {
  readonly #source: UpgradeSource
  readonly #checks = new Map<string, Promise<void>>()
  /** The methods that are checked again with a later status, and the status with which they were last checked. */
  readonly #undecided = new Map<string, Status>()

  constructor(source: UpgradeSource) {
    this.#source = source
  }

  check(status: Status, request: CallRequest): void {
    const { class: className, version, method } = request
    const key = `${className}@${version}.${method}`
    if (this.#checks.has(key) && (this.#undecided.get(key) ?? status) === status) return
    this.#undecided.delete(key)
    const check = isStrayWrite(this.#source, status, request).then(
      (isStray) => {
        if (isStray === undefined) this.#undecided.set(key, status)
        else if (isStray) warn(`${describeUntargetedWrite(className, method)}; name a peer or a group in "to"`)
      },
      (error: unknown) => warn(`cannot tell whether ${className}.${method} needs a target: ${errorMessage(error)}`)
    )
    this.#checks.set(key, check)
  }

  /** Resolves when no check needs the connection any more. */
  async settled(): Promise<void> {
    await Promise.all(this.#checks.values())
  }
}
