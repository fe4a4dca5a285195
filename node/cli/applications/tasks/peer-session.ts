/** The command's end of a connection to a peer's socket for tasks (SPEC Y40). */
import type { z } from 'zod'
import type { Handlers, IpcChannel } from '../../../peer/process-protocol/ipc.ts'
import { openChannel } from '../../../platform/applications/daemon/tasks/task-protocol.ts'
import type { PeerLink } from './peer-link.ts'

export class PeerSession implements Disposable {
  readonly channel: IpcChannel
  readonly link: PeerLink
  isClosed = false

  constructor(link: PeerLink, handlers: Handlers = {}) {
    this.link = link
    this.channel = openChannel(link.stream, handlers, () => {
      this.isClosed = true
    })
  }

  /** @throws the peer's refusal, or the reason why the connection has closed */
  async ask<Response>(kind: string, request: object, schema: z.ZodType<Response>): Promise<Response> {
    try {
      return schema.parse(await this.channel.request(kind, request))
    } catch (error) {
      throw (this.isClosed && (await this.link.explainLoss())) || error
    }
  }

  [Symbol.dispose](): void {
    this.link.close()
  }
}
