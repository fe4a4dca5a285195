/**
 * Replaces an application's response with an asset, for a request that another peer's listener has sent as calls (SPEC Y42). That peer
 * need not have the files, and the replaced response is never counted.
 */
import { errorMessage } from '../../../../../src/error-codes.ts'
import { HTTP_METHOD } from '../../../../../src/http-method.ts'
import type { Value } from '../../../../../src/versions/author-api.ts'
import { Encoded } from '../../../../base/encoding/encoded-value.ts'
import type { Answer, HttpTunnels, Step } from '../../../../base/http/tunnel.ts'
import { fieldsOf, isHeaders } from '../../../../peer/daemon/calls/tunnelled-requests.ts'
import type { FindAsset } from '../../../../peer/daemon/platform-requests.ts'
import type { HostCall, Outward } from '../../../../peer/process-protocol/host.ts'

type Send = (call: HostCall) => Promise<Encoded>
type Opening = Extract<Step, { step: 'open' }>

const stepOf = ({ args }: HostCall) => fieldsOf((args.value as unknown[])[0]) as Partial<Opening>

export class TunnelledAssets {
  readonly #object: string
  readonly #find: FindAsset
  readonly #log: Outward['log']
  /** The asset for each request. The array of its headers identifies a request, because the tunnel passes that on. */
  readonly #answers = new WeakMap<Opening['headers'], Answer>()
  /** This is undefined until the first asset is sent. */
  #tunnels: HttpTunnels | undefined

  constructor(object: string, find: FindAsset, log: Outward['log']) {
    this.#object = object
    this.#find = find
    this.#log = log
  }

  /** Whether a call reads more of an asset. It needs no process, so it also works while the application is stopped. */
  isReading(call: HostCall): boolean {
    return this.#tunnels !== undefined && call.method === HTTP_METHOD && this.#tunnels.has(stepOf(call).id ?? '')
  }

  async read(call: HostCall): Promise<Encoded> {
    return Encoded.of(await this.#tunnels!.receive(stepOf(call) as Step))
  }

  /** @param send passes a call to the application */
  call(call: HostCall, send: Send): Promise<Encoded> {
    if (call.method !== HTTP_METHOD) return send(call)
    if (this.isReading(call)) return this.read(call)
    const { step, method, path, headers, more } = stepOf(call)
    const isWhole = step === 'open' && more !== true && isHeaders(headers)
    const hasAsset = isWhole && typeof path === 'string' && this.#find(this.#object, method, path) !== undefined
    return hasAsset ? this.#open(call, send) : send(call)
  }

  async #open(call: HostCall, send: Send): Promise<Encoded> {
    const result = await send(call)
    const { status, headers, more, peer } = result.value as Record<string, unknown> & { peer: string }
    if (typeof status !== 'number' || !isHeaders(headers)) return result
    // The call may have waited for another release, so the earlier search is outdated.
    const opening = stepOf(call) as Opening
    const { id, method, path } = opening
    const answer = this.#find(this.#object, method, path)?.(status, headers)
    if (answer === undefined) return result
    const cancel = { ...call, callId: `${call.callId}.cancel`, args: Encoded.of([{ step: 'cancel', id } as Value]) }
    if (more === true) send(cancel).catch(this.#onCancelFailed)
    const { HttpTunnels } = await import('../../../../base/http/tunnel.ts')
    this.#tunnels ??= new HttpTunnels(peer, (request) => this.#answers.get(request.headers)!(request))
    this.#answers.set(opening.headers, answer)
    return Encoded.of(await this.#tunnels.receive(opening))
  }

  /** The asset is sent anyway, and the application's process drops the unread body after a timeout. */
  readonly #onCancelFailed = (error: unknown): void =>
    this.#log('a response that an asset has replaced could not be discarded', { reason: errorMessage(error) })
}
