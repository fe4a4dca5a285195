/** Lets the daemon respond in place of a service, as it does for a static file of another release. */
import type { Upstream } from '../../http/gateway/passthrough.ts'
import { type Connection, connectionPair } from '../../http1/connection.ts'
import { RequestConnection } from '../../http1/request-connection.ts'
import type { Answer } from '../../http1/tunnel.ts'

/** Returns an upstream for a single request, to which this process responds itself. */
export function serveInProcess(answer: Answer): Upstream {
  const connect = async (): Promise<Connection> => {
    const [near, far] = connectionPair()
    new RequestConnection(far, async (request, respond) => await respond(await answer(request)))
    return near
  }
  return { connect }
}
