/**
 * Opens the ports for clients of an HTTP service under `upstart dev`. Each version that the process serves gets one
 * port, as it would with `--proxy`.
 */
import { pino } from 'pino'
import { CallError } from '../../../src/errors.ts'
import { type Gateway, openGateway } from '../../peer/gateway/gateway.ts'
import type { Route, Service } from '../../peer/gateway/passthrough.ts'
import { PEER, type RunningClass } from './running-class.ts'

export interface ServicePort {
  running: RunningClass
  version: number
  /** The address to listen on, as HOST:PORT. */
  place: string
}

export async function openServicePort({ running, version, place }: ServicePort): Promise<Gateway> {
  const route = (): Route => ({ by: 'connection', service: serviceOf(running, version) })
  const peer = {
    id: PEER,
    call: () =>
      Promise.reject(
        new CallError('Unavailable', 'under "upstart dev", a service accepts only HTTP requests, not method calls')
      ),
    interfaceOf: () => running.interfaceOf(version),
    route,
    countRefusal: () => undefined,
    settledRoute: async () => ({ by: 'connection' as const, service: serviceOf(running, version) })
  }
  return await openGateway(
    { gateway: [], proxy: [`${running.name}@${version}=${place}`] },
    peer,
    pino({ level: 'silent' })
  )
}

/**
 * Connects clients to the current process. New connections wait during a reload, and requests in flight are dropped when the
 * old process stops.
 */
const serviceOf = (running: RunningClass, version: number): Service => ({
  connect: async () => await (await running.process).connect(version),
  begin: () => undefined,
  end: () => undefined
})
