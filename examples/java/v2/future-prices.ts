import { HttpSimulation } from 'upstart-peer/http'
import { CENTS, EUROS, translate } from './units.ts'

/** Serves clients of version 2 on a peer that still runs version 1, or has rolled back. */
export default class FuturePrices extends HttpSimulation {
  fetch(request: Request): Promise<Response> {
    return translate(this, request, CENTS, EUROS)
  }
}
