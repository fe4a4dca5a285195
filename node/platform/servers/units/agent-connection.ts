/** The peer's end of a connection to the agent, or to the hook runner that an agent has turned into (SPEC X31). */

import { createConnection } from 'node:net'
import type { Duplex } from 'node:stream'
import { z } from 'zod'
import { advise, formatRemedy, type Remedy, upstart } from '../../../../src/remedy.ts'
import { NotStarted } from '../../../base/os/not-started.ts'
import { readMessages, SOCKET, writeMessage } from '../root-agent/requests.ts'

export type ConnectToAgent = () => Duplex

export const connectToAgent: ConnectToAgent = () => createConnection(SOCKET)

/** The connection was lost, so the request may or may not have taken effect. */
export class AgentLost extends NotStarted {}

/** The agent has refused a request for a reason that passes by itself. */
export class HostBusy extends NotStarted {}

const missingSchema = z.object({ packages: z.array(z.string()), hookUser: z.boolean() })

function adviseGrant(unit: string, { packages, hookUser }: z.infer<typeof missingSchema>): Remedy {
  if (hookUser)
    return advise(
      'repair',
      'name an unprivileged account',
      upstart`host add DESTINATION --manage ${unit} --hook-user ACCOUNT`
    )
  const options = packages.flatMap((name) => ['--package', name])
  return advise('repair', 'allow it', upstart`host add DESTINATION --manage ${unit} ${options}`)
}

/** The agent sends `problem` only if its error has a fix. */
function parseFailure(
  unit: string,
  { error, problem = error, fix, missing, isTemporary, isUnusable }: Record<string, unknown>
): Error {
  if (isUnusable === true) return new Error(String(error))
  const { data } = missingSchema.safeParse(missing)
  if (data !== undefined) return new NotStarted(String(problem), { fix: formatRemedy(adviseGrant(unit, data)) })
  const Failure = isTemporary === true ? HostBusy : NotStarted
  return new Failure(String(problem), { fix: typeof fix === 'string' ? fix : undefined })
}

interface Pending {
  resolve(result: unknown): void
  reject(error: Error): void
  onLine: ((line: string) => void) | undefined
}

/** A failure is a `NotStarted`, which postpones an upgrade. Only a command that the unit would not run fails its version. */
export class AgentConnection {
  readonly #stream: Duplex
  readonly #pending = new Map<number, Pending>()
  #lastId = 0
  #lost: AgentLost | undefined

  /** @param onLine receives the lines of the unit's journal */
  constructor(stream: Duplex, unit: string, onLine: (line: string) => void = () => undefined) {
    this.#stream = stream
    readMessages(stream, ({ id, result, line, ...failure }) => {
      const pending = this.#pending.get(id as number)
      if (typeof line === 'string') return (id === undefined ? onLine : pending?.onLine)?.(line)
      this.#pending.delete(id as number)
      if (failure['error'] === undefined) pending?.resolve(result)
      else pending?.reject(parseFailure(unit, failure))
    })
    stream.on('error', ({ code, message }: NodeJS.ErrnoException) => {
      const isAbsent = code === 'ENOENT' || code === 'ECONNREFUSED' || code === 'EACCES'
      if (!isAbsent) return this.#lose(`the connection to the agent was lost: ${message}`)
      const fix = formatRemedy(advise('repair', 'enable it', upstart`host add DESTINATION --manage ${unit}`))
      this.#lose(`the peer cannot reach the agent that manages ${unit} (${code})`, fix)
    })
    for (const event of ['end', 'close']) stream.on(event, () => this.#lose('the connection to the agent was lost'))
  }

  get isOpen(): boolean {
    return this.#lost === undefined
  }

  /** @param onLine receives the output that belongs to this request */
  request(message: object, onLine?: (line: string) => void): Promise<unknown> {
    if (this.#lost !== undefined) return Promise.reject(this.#lost)
    this.#lastId += 1
    const id = this.#lastId
    return new Promise((resolve, reject) => {
      this.#pending.set(id, { resolve, reject, onLine })
      writeMessage(this.#stream, { id, ...message })
    })
  }

  close(): void {
    this.#lose('the peer has closed its connection to the agent')
  }

  #lose(problem: string, fix?: string): void {
    this.#lost ??= new AgentLost(problem, { fix })
    this.#stream.destroy()
    for (const { reject } of this.#pending.values()) reject(this.#lost)
    this.#pending.clear()
  }
}
