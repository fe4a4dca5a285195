import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Duplex } from 'node:stream'
import { json } from 'node:stream/consumers'
import { type BodyFormat, formatBody, recogniseFormat } from '../../../node/daemon/history/chat-formats.ts'
import { post, readRetryAfterMs, type Webhook } from '../../../node/daemon/history/webhook.ts'

describe('the formats of chat services (SPEC C81)', () => {
  const body = (format: BodyFormat, text: string, path = '/') =>
    JSON.parse(formatBody(format, { text, key: 'k' } as { text: string }, new URL(path, 'http://localhost')))

  it('C81: a service is recognised by its URL, and any other receiver keeps the released JSON', () => {
    const formats = {
      'hooks.slack.com/services/T0/B0/x': 'slack',
      'hooks.slack.com/triggers/T0/1/x': 'json',
      'hooks.slack.com.example/services/x': 'json',
      [`chat.example/team/hooks/${'a1'.repeat(13)}`]: 'mattermost',
      'alerts.example/hooks/upstart': 'json',
      'discord.com/api/webhooks/1/x?thread_id=2': 'discord',
      'discord.com/api/v10/webhooks/1/x/slack': 'discord',
      'alerts.example/api/webhooks/upstart': 'json',
      'chat.googleapis.com/v1/spaces/x/messages?key=k': 'google-chat',
      'x.webhook.office.com/webhookb2/x': 'teams',
      'prod-1.westus.logic.azure.com:443/workflows/x': 'teams',
      'x.environment.api.powerplatform.com/powerautomate/x': 'teams'
    }
    for (const [url, format] of Object.entries(formats))
      assert.equal(recogniseFormat(new URL(`https://${url}`)), format, url)
  })

  it('C81: each service gets its own fields, with commands unchanged', () => {
    const text = 'fix: upstart host add root@db_1'
    const block = `\`\`\`\n${text}\n\`\`\``
    assert.deepEqual(body('json', text), { text, key: 'k' })
    assert.deepEqual(body('slack', text), { text, mrkdwn: false, unfurl_links: false, unfurl_media: false })
    assert.deepEqual(body('mattermost', text), { text: `\`${text}\``, key: 'k' })
    assert.deepEqual(Object.keys(body('teams', text, 'https://x.logic.azure.com')), [
      'text',
      'key',
      'type',
      'attachments'
    ])
    assert.deepEqual(body('discord', text), { content: block, allowed_mentions: { parse: [] } })
    assert.deepEqual(body('discord', text, '/api/webhooks/1/x/slack'), { text: block })
    assert.deepEqual(body('google-chat', text), { text: block })
    const [{ contentType, content }] = body('teams', text).attachments
    assert.equal(contentType, 'application/vnd.microsoft.card.adaptive')
    assert.deepEqual(content.body, [{ type: 'RichTextBlock', inlines: [{ type: 'TextRun', text }] }])
  })

  it('C81: text from the fleet becomes neither a mention nor markup', () => {
    assert.equal(body('slack', '<!channel> &lt;').text, '&lt;!channel&gt; &amp;lt;')
    for (const format of ['mattermost', 'discord', 'google-chat'] as const) {
      const { text, content = text } = body(format, '```\n\n/@all x@everyone <!channel> <users/all> <@1> *b*')
      assert.match(content, /^(`|```\n)[^`\n]+(`|\n```)$/)
      assert.doesNotMatch(content, /@\w|<[!@u]/)
    }
  })

  it("C81: a long message fits Discord's limit, and keeps only whole commands", () => {
    const { content } = body('discord', 'upstart retry 2 --node <a>; '.repeat(200))
    assert.ok(content.length <= 2000 && content.endsWith('a>; …\n```'))
  })

  it('C81: Retry-After is read as seconds or as a date', () => {
    const date = 'Sun, 06 Nov 1994 08:49:00 GMT'
    const read = (value: string): number => readRetryAfterMs({ 'retry-after': value, date })
    for (const value of [
      '37',
      'Sun, 06 Nov 1994 08:49:37 GMT',
      'Sunday, 06-Nov-94 08:49:37 GMT',
      'Sun Nov  6 08:49:37 1994'
    ])
      assert.equal(read(value), 37_000, value)
    for (const value of ['', 'soon', 'Sun, 06 Nov 1994 08:00:00 GMT']) assert.equal(read(value), 0, value)
  })
})

describe('the delivery of a notification (SPEC C81)', () => {
  let server: Server
  let address: string
  let seen: string[]
  let tunnels: Duplex[]
  let onTunnel: (socket: Duplex) => void
  const send = (target: string, more: Partial<Webhook>, timeoutMs = 20_000) =>
    post({ target, format: 'auto', environment: {}, ...more }, { text: 'a' }, timeoutMs, new AbortController().signal)

  // One server is both the receiver and the proxy. A request to a proxy has the whole URL as its target.
  beforeEach(async () => {
    ;[seen, tunnels] = [[], []]
    server = createServer(async (request, response) => {
      seen.push(`${request.url} ${Object.keys((await json(request)) as object)[0]}`)
      response.end()
    }).on('connect', ({ url, headers }, socket) => {
      seen.push(`CONNECT ${url} ${headers['proxy-authorization']}`)
      tunnels.push(socket)
      onTunnel(socket)
    })
    await once(server.listen(0, '127.0.0.2'), 'listening')
    address = `127.0.0.2:${(server.address() as AddressInfo).port}`
  })
  afterEach(() => {
    for (const socket of tunnels) socket.destroy()
    server.close().closeAllConnections()
  })

  it('C81: the setting overrides the recognised format', async () => {
    for (const format of ['auto', 'json'] as const) await send(`http://${address}/api/webhooks/1/x`, { format })
    assert.deepEqual(seen, ['/api/webhooks/1/x content', '/api/webhooks/1/x text'])
  })

  it('C81: a proxy is used unless NO_PROXY lists the receiver, and one of an unknown kind is not bypassed', async () => {
    for (const environment of [
      { HTTP_PROXY: address },
      { http_proxy: address, NO_PROXY: 'a.example,127.0.0.2' },
      { HTTP_PROXY: `socks5://${address}` }
    ])
      await send(`http://${address}/hook`, { environment })
    assert.deepEqual(seen, [`http://${address}/hook text`, '/hook text'])
  })

  it('C81: a proxy that refuses, hangs up or stays silent fails the attempt, without showing its password', async () => {
    const environment = { HTTPS_PROXY: `http://me:secret@${address}` }
    const fail = async (timeoutMs?: number) => (await send(`https://${address}/hook`, { environment }, timeoutMs)).text
    onTunnel = (socket) => socket.end('HTTP/1.1 407 No\r\n\r\n')
    assert.equal(await fail(), 'the proxy responds with status 407')
    assert.deepEqual(seen, [`CONNECT ${address} Basic ${btoa('me:secret')}`])
    onTunnel = (socket) => socket.end()
    assert.equal(await fail(), 'the proxy does not open a connection')
    onTunnel = () => undefined
    assert.match(await fail(50), /does not (respond in time|open a connection)$/)
  })
})
