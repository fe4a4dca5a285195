import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { factsOfUnit } from '../../../node/authoring/scaffold/unit-facts.ts'
import { readRoot } from '../../../node/cli/options.ts'
import { createClient } from '../../../node/client.ts'
import { post } from '../../../node/peer/daemon/history/webhook.ts'
import { readTicket } from '../../../node/peer/daemon/joining/own-ticket.ts'
import { readPublicKey, readSigner } from '../../../node/peer/keys/operator-keys.ts'
import { readPassphrase } from '../../../node/peer/keys/passphrase.ts'

const ENDLESS = '/dev/zero'
const PEER = join(import.meta.dirname, '../../../node/bin/upstart-peer.js')

async function readEndlessPassphrase(): Promise<string> {
  process.env['UPSTART_PASSPHRASE_FILE'] = ENDLESS
  try {
    return await readPassphrase('key')
  } finally {
    delete process.env['UPSTART_PASSPHRASE_FILE']
  }
}

describe('the limits of files that users name', () => {
  const readers: [what: string, limit: string, read: () => Promise<unknown>][] = [
    ['ticket', '4 KiB', () => readTicket(ENDLESS)],
    ['root of a command', '16 MiB', () => readRoot(ENDLESS)],
    ['root of a client', '16 MiB', () => createClient({ root: ENDLESS, peers: [] })],
    ['private key', '1 MiB', () => readSigner(ENDLESS)],
    ['public key', '1 MiB', () => readPublicKey(ENDLESS)],
    ['passphrase', '1 MiB', readEndlessPassphrase],
    ['unit file', '1 MiB', () => factsOfUnit(ENDLESS)]
  ]
  for (const [what, limit, read] of readers)
    it(`an endless ${what} is refused with its limit`, async () => {
      await assert.rejects(read(), { name: 'Oversize', message: new RegExp(`${ENDLESS}: .* ${limit}`) })
    })

  it('a notification fails with the limit if the file with its URL is endless', async () => {
    const webhook = { target: ENDLESS, format: 'json', environment: {} } as const
    const attempt = await post(webhook, { text: '' }, 1000, new AbortController().signal)
    assert.match(JSON.stringify(attempt), /"isDelivered":false.*1 MiB/)
  })

  const printConfiguration = (file: string) =>
    spawnSync('bash', ['-c', `exec "$0" "$1" --print-config --config ${file}`, process.execPath, PEER], {
      encoding: 'utf8'
    })

  it('an endless configuration is refused', () => {
    assert.match(printConfiguration(ENDLESS).stderr, /Usage.*--config \/dev\/zero/)
  })

  it('a configuration can come from a pipe', () => {
    assert.match(printConfiguration(`<(echo '{ data: piped, root: r }')`).stdout, /^data: piped/m)
  })
})
