import { HttpSimulation } from 'upstart-peer/http'
import { CENTS, EUROS, translate } from './units.ts'

/** Serves clients of version 1 on a peer that runs version 2. */
export default class PastPrices extends HttpSimulation {
  fetch(request: Request): Promise<Response> {
    return translate(this, request, EUROS, CENTS)
  }
}
