/**
 * Serves the page, and passes its calls to a peer with --gateway BoxOffice@3=127.0.0.1:7001:
 *
 *     node examples/box-office/page/server.ts http://127.0.0.1:7001 8080
 */
import { join } from 'node:path'
import { build } from 'esbuild'
import { fastify } from 'fastify'

const DOCUMENT = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Box office</title>
<link rel="stylesheet" href="/page.css">
<script type="module" src="/page.js"></script>
</html>
`

/** @returns the server's address, and a function that closes the server */
export async function servePage(gateway: string, port: number) {
  const { outputFiles } = await build({
    entryPoints: ['page.tsx', 'page.css'].map((name) => join(import.meta.dirname, name)),
    outdir: import.meta.dirname,
    write: false,
    bundle: true,
    format: 'esm',
    jsx: 'automatic',
    jsxImportSource: 'preact'
  })
  const textOf = (name: string): string => outputFiles.find(({ path }) => path.endsWith(name))!.text
  const app = fastify()
  app.get('/', (_, reply) => reply.type('text/html').send(DOCUMENT))
  app.get('/page.js', (_, reply) => reply.type('text/javascript').send(textOf('page.js')))
  app.get('/page.css', (_, reply) => reply.type('text/css').send(textOf('page.css')))
  // Bodies are passed on as bytes, since the client uses CBOR for values that JSON cannot represent.
  app.removeAllContentTypeParsers()
  app.addContentTypeParser('*', { parseAs: 'buffer' }, async (_: unknown, body: Buffer) => body)
  app.post<{ Body: Buffer<ArrayBuffer> }>('/call/*', async ({ url, headers, body }, reply) => {
    const passed = Object.entries(headers).filter(([name]) => /^(upstart-|content-type$|accept$)/.test(name))
    const answer = await fetch(gateway + url, { method: 'POST', headers: passed as [string, string][], body })
    return reply
      .code(answer.status)
      .headers(Object.fromEntries([...answer.headers].filter(([name]) => name.startsWith('upstart-'))))
      .type(answer.headers.get('content-type') ?? 'application/json')
      .send(Buffer.from(await answer.arrayBuffer()))
  })
  return { address: await app.listen({ port, host: '127.0.0.1' }), close: () => app.close() }
}

const [, started, gateway, port] = process.argv
if (started === import.meta.filename && gateway !== undefined)
  console.log((await servePage(gateway, Number(port ?? 8080))).address)
