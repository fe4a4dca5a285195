/** Lets the daemon respond in place of a service, as it does for a static file of another release. */

import { type Connection, connectionPair } from '../../../base/http/connection.ts'
import { RequestConnection } from '../../../base/http/request-connection.ts'
import type { Answer } from '../../../base/http/tunnel.ts'
import type { Upstream } from '../../gateway/passthrough.ts'

/** Returns an upstream for a single request, to which this process responds itself. */
export function serveInProcess(answer: Answer): Upstream {
  const connect = async (): Promise<Connection> => {
    const [near, far] = connectionPair()
    new RequestConnection(far, async (request, respond) => await respond(await answer(request)))
    return near
  }
  return { connect }
}
