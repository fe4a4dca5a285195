import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Duplex } from 'node:stream'
import { json } from 'node:stream/consumers'
import { type BodyFormat, formatBody, recogniseFormat } from '../../../../node/peer/daemon/history/chat-formats.ts'
import { mayRefuseInBody, withConfirmation } from '../../../../node/peer/daemon/history/chat-refusals.ts'
import { isProxyException } from '../../../../node/peer/daemon/history/proxy-exceptions.ts'
import { post, readRetryAfterMs, type Webhook } from '../../../../node/peer/daemon/history/webhook.ts'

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
    const { content } = body('discord', 'upstart retry 2 --host <a>; '.repeat(200))
    assert.ok(content.length <= 2000 && content.endsWith('a>; …\n```'))
  })

  it("C81: Discord is asked for a confirmation, and that of Slack's workflows is read", () => {
    const confirmed = (url: string): string => withConfirmation(new URL(url)).search
    assert.equal(confirmed('https://discord.com/api/webhooks/1/x?thread_id=2'), '?thread_id=2&wait=true')
    assert.equal(confirmed('https://alerts.example/api/webhooks/1/x'), '')
    assert.ok(mayRefuseInBody('json', new URL('https://hooks.slack.com/triggers/T0/1/x')))
  })

  it('C81: NO_PROXY covers subdomains, ports and ranges of addresses', () => {
    for (const [list, covered, others] of [
      ['corp.example', 'corp.example chat.eu.corp.example chat.corp.example.:8443', 'mycorp.example corp.example.org'],
      ['a.example .CORP.example.,', 'corp.example chat.corp.example', 'example'],
      ['*.corp.example', 'chat.corp.example', 'corp.example'],
      ['corp.example:443', 'chat.corp.example', 'chat.corp.example:8443'],
      ['192.0.2.0/25, 2001:db8::/32', '192.0.2.9 [2001:db8::1]', '192.0.2.200 [2001:db9::1] corp.example'],
      ['192.0.2.1-192.0.2.9,[2001:db8::1]:443', '192.0.2.9 [2001:db8::1]', '192.0.2.10 [2001:db8::1]:80'],
      ['2.1,192.0.2.0/99,192.0.2.9-192.0.2.0,.,2001:db8::1', '[2001:db8::1]', '192.0.2.1 corp.example'],
      ['*', 'corp.example 192.0.2.1', '']
    ] as const) {
      const hosts = `${covered} ${others}`.trim().split(' ')
      const found = hosts.filter((host) => isProxyException(new URL(`https://${host}`), list))
      assert.equal(found.join(' '), covered, list)
    }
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
  let responseBody: string
  let tunnels: Duplex[]
  let onTunnel: (socket: Duplex) => void
  const send = (target: string, more: Partial<Webhook>, timeoutMs = 20_000) =>
    post({ target, format: 'auto', environment: {}, ...more }, { text: 'a' }, timeoutMs, new AbortController().signal)

  // One server is both the receiver and the proxy. A request to a proxy has the whole URL as its target.
  beforeEach(async () => {
    ;[seen, tunnels] = [[], []]
    responseBody = ''
    server = createServer(async (request, response) => {
      seen.push(`${request.url} ${Object.keys((await json(request)) as object)[0]}`)
      response.end(responseBody)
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

  const FAILED = 'Webhook message delivery failed with error: secret'
  for (const [format, path, body, expected] of [
    ['teams', '/webhookb2/x', '1', 'delivered'],
    ['teams', '/webhookb2/x', `${FAILED} endpoint returned HTTP error 429`, 'retried'],
    ['teams', '/webhookb2/x', `${FAILED} endpoint returned HTTP error 413`, 'given up'],
    ['teams', '/webhookb2/x', 'A secret is required.', 'given up'],
    ['teams', '/relay', FAILED, 'retried'],
    ['teams', '/workflows/x', 'Thank you', 'delivered'],
    ['slack', '/x', 'ok', 'delivered'],
    ['slack', '/x', '{"ok":false,"error":"secret"}', 'retried'],
    ['slack', '/x', '{"success":false}', 'retried'],
    ['slack', '/x', 'channel_not_found', 'given up'],
    ['mattermost', '/x', `<!DOCTYPE html>${' secret'.repeat(100_000)}`, 'given up'],
    ['discord', '/x', '{"id":"1","content":"HTTP error 500"}', 'delivered'],
    ['google-chat', '/x', '{"name":"spaces/x/messages/y"}', 'delivered'],
    ['json', '/x', '<html>Thank you', 'delivered']
  ] as const)
    it(`C81: a message for ${format} is ${expected} after status 200 with ${body.slice(-30)}`, async () => {
      responseBody = body
      const { isDelivered, isFinal, text } = await send(`http://${address}${path}`, { format })
      assert.equal(isDelivered ? 'delivered' : isFinal ? 'given up' : 'retried', expected)
      assert.doesNotMatch(text, /secret/)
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
