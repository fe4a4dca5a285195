/** A fake peer for testing listeners without a fleet. By default, every request is tunnelled through calls. */
import type { CallingPeer } from '../../../../node/peer/gateway/calls.ts'
import type { SettledRoute } from '../../../../node/peer/gateway/passthrough.ts'

/** @param route Returns the route for raw HTTP requests. */
export const callingPeer = (
  call: CallingPeer['call'],
  route: () => SettledRoute = () => ({ by: 'calls', peer: null })
): CallingPeer => ({
  id: 'me',
  call,
  interfaceOf: () => undefined,
  route,
  settledRoute: async () => route(),
  countRefusal: () => undefined
})
