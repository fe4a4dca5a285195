/** Simulation objects get lazily built requests and responses that behave like the built-in classes. */
import assert from 'node:assert/strict'
import { inspect } from 'node:util'
import { BytesBody, type HttpRequest, type HttpResponse } from '../../../../node/base/http/message.ts'
import type { Step } from '../../../../node/base/http/tunnel.ts'
import { HttpSimulation } from '../../../../node/library/program/http.ts'
import type { SimulationContext } from '../../../../src/index.ts'

const FORM = '--x\r\nContent-Disposition: form-data; name="a"\r\n\r\nb\r\n--x--\r\n'
const FORM_TYPE = 'multipart/form-data; boundary=x'
const NOTES = [{ text: 'ä' }, { text: '\ud800' }]

/** Reads everything that user code can observe. Methods that take arguments are covered by the tests below. */
async function seen(make: () => Request | Response): Promise<Record<string, unknown>> {
  const one = make()
  const found: Record<string, unknown> = {
    string: String(one),
    printed: inspect(make(), { depth: 0 }),
    keys: Object.keys(one),
    constructor: one.constructor.name,
    is: [one instanceof Request, one instanceof Response]
  }
  const { prototype } = one instanceof Request ? Request : Response
  for (const name of Object.keys(prototype) as (keyof Request & keyof Response)[]) {
    const value: unknown = make()[name]
    if (name === 'clone') found[name] = await make().clone().text()
    else if (value instanceof Headers) found[name] = [...value]
    else if (value instanceof AbortSignal) found[name] = value.aborted
    else if (typeof value !== 'function') found[name] = inspect(value)
    else found[name] = await readWhole(make(), name)
  }
  return found
}

/** Records a method's result, whether it consumes the body, and how a second call fails. */
async function readWhole(message: Request | Response, name: string): Promise<unknown> {
  const read = async (): Promise<unknown> => {
    const value = await (message as unknown as Record<string, () => Promise<unknown>>)[name]!()
    if (value instanceof FormData) return [...value]
    if (value instanceof ReadableStream) return await new Response(value.pipeThrough(new TextEncoderStream())).text()
    return value instanceof Blob ? [value.type, await value.text()] : value
  }
  const first = await read().catch((error: Error) => error.name)
  return [first, message.bodyUsed, await read().catch((error: Error) => error.name)]
}

describe('requests and responses of simulation objects', () => {
  /** Runs code as a simulation object. @returns the response, and the request that was sent to the adjacent version */
  async function serve(
    code: (request: Request, next: HttpSimulation['next']) => Response | Promise<Response>,
    answer: Omit<HttpResponse, 'body'> & { body: string } = { status: 200, reason: 'OK', headers: [], body: 'x' },
    request: Partial<HttpRequest> = {}
  ) {
    class Served extends HttpSimulation {
      async fetch(request: Request): Promise<Response> {
        return await code(request, (asked) => this.next(asked))
      }
    }
    const asked: HttpRequest[] = []
    const http = async (step: Step) => {
      if (step.step !== 'answer') return step.step === 'accepts'
      asked.push(step.request)
      await step.respond({ ...answer, body: new BytesBody(Buffer.from(answer.body)) })
      return undefined
    }
    const served = new Served({ peer: 'me', delegate: { http } } as unknown as SimulationContext)
    const answered = Promise.withResolvers<HttpResponse>()
    const closed = new AbortController().signal
    const received: HttpRequest = {
      method: 'GET',
      target: '/a?b',
      headers: [['Host', 'a']],
      body: null,
      client: { connection: closed, disconnected: closed },
      ...request
    }
    await served.http({ step: 'answer', request: received, respond: (response) => void answered.resolve(response) })
    const { body, ...head } = await answered.promise
    return { ...head, body: String(Buffer.from((await body?.read()) ?? [])), asked }
  }

  for (const [body, type] of [
    [JSON.stringify(NOTES), 'application/json'],
    [FORM, FORM_TYPE]
  ] as const) {
    it(`a response of type ${type} behaves like a built-in Response`, async () => {
      const headers: [string, string][] = [
        ['content-type', type],
        ['x-two', 'a'],
        ['X-Two', 'b']
      ]
      const lazy: Response[] = []
      await serve(
        async (request, next) => {
          for (let count = 0; count < 40; count++) lazy.push(await next(request))
          return new Response()
        },
        { status: 404, reason: 'Away', headers, body }
      )
      const platform = () => new Response(Buffer.from(body), { status: 404, statusText: 'Away', headers })
      assert.deepEqual(await seen(() => lazy.pop()!), await seen(platform))
    })

    it(`a request of type ${type} behaves like a built-in Request`, async () => {
      const headers: [string, string][] = [['Content-Type', type]]
      const content = Buffer.from(body)
      const lazy: Request[] = []
      for (let count = 0; count < 60; count++)
        await serve(
          (request) => {
            lazy.push(request)
            return new Response()
          },
          undefined,
          { method: 'POST', headers, body: new BytesBody(content) }
        )
      const platform = () => new Request('http://object/a?b', { method: 'POST', headers, body: content })
      assert.deepEqual(await seen(() => lazy.pop()!), await seen(platform))
    })
  }

  it('the result of Response.json behaves like a built-in Response', async () => {
    const made = await new Promise<Record<string, unknown>>((resolve, reject) => {
      void serve(async () => {
        await seen(() => Response.json(NOTES)).then(resolve, reject)
        return new Response()
      })
    })
    assert.deepEqual(made, await seen(() => Response.json(NOTES)))
  })

  it('the built-in Response.json handles custom statuses, undefined, and calls from outside an adapter', async () => {
    const kind = (response: Response) => Object.getPrototypeOf(response) === Response.prototype
    const { status, headers } = await serve(() => {
      assert.throws(() => Response.json(undefined), TypeError)
      assert.throws(() => Response.json({}, { status: 204 }), TypeError)
      assert.equal(kind(Response.json({})), false)
      return Response.json({}, { status: 201, headers: { 'content-type': 'application/x+json' } })
    })
    assert.deepEqual([status, headers], [201, [['content-type', 'application/x+json']]])
    assert.equal(kind(Response.json({})), true)
  })

  it('subclasses of Response and replacements of Response.json take effect', async () => {
    class Marked extends Response {}
    Object.defineProperty(Marked.prototype, 'status', { get: () => 418 })
    assert.equal((await serve(() => new Marked('x'))).status, 418)
    assert.equal((await serve(() => Marked.json({ a: 1 }))).body, '{"a":1}')
    const { json } = Response
    let calls = 0
    Response.json = (...args) => {
      calls += 1
      return json(...args)
    }
    try {
      assert.equal((await serve(() => Response.json({ a: 1 }))).body, '{"a":1}')
    } finally {
      Response.json = json
    }
    assert.equal(calls, 1)
  })

  it('Y33: Response.json writes what response.json() has read as the service wrote it', async () => {
    const body = '{"id":9007199254740993,"rate":2.0,"7":1234.123456789012345678,"added":1}'
    for (const init of [[], [{ status: 201 }]] as const) {
      const served = await serve(
        async (request, next) => {
          const { added: _, ...rest } = (await (await next(request)).json()) as Record<string, unknown>
          assert.equal(typeof rest['id'], 'number')
          return Response.json(rest, ...(init as []))
        },
        { status: 200, reason: 'OK', headers: [], body }
      )
      assert.equal(served.body, body.replace(',"added":1', ''))
    }
  })

  it('Y33: the parameters of a query that the adapter has not changed are forwarded as the client sent them', async () => {
    const edit = (request: Request, next: HttpSimulation['next']): Promise<Response> => {
      const url = new URL(request.url)
      url.searchParams.set('page', 'a b')
      return next(new Request(url))
    }
    const { asked } = await serve(edit, undefined, { target: '/a?q=caf%E9&q=caf%E8&page=1&path=/a%20b&flag' })
    assert.equal(asked[0]!.target, '/a?q=caf%E9&q=caf%E8&page=a+b&path=/a%20b&flag')
  })

  it('headers are forwarded as the client sent them, unless the adapter has accessed them', async () => {
    const headers: [string, string][] = [
      ['X-Two', 'a'],
      ['X-Two', 'b'],
      ['Accept-Encoding', 'br']
    ]
    const identity = ['accept-encoding', 'identity']
    const untouched = await serve((request, next) => next(request), undefined, { headers })
    assert.deepEqual(untouched.asked[0]!.headers, [...headers.slice(0, 2), identity])
    const changed = await serve(
      (request, next) => {
        request.headers.set('x-one', '1')
        return next(request)
      },
      undefined,
      { headers }
    )
    assert.deepEqual(changed.asked[0]!.headers, [['x-one', '1'], ['x-two', 'a, b'], identity])
  })
})
