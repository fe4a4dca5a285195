/** Follows the guide on two applications, while a client on each host calls the one that calls the other. */
import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { PORT_STEP } from '../../node/cli/practice/practice-settings.ts'
import { freePracticePort } from '../harness/practice-port.ts'
import { blocksOf, readPage } from './pages.ts'
import { Reader } from './reader.ts'

const PAGE = 'docs/guides/two-services.md'
const PAUSE_MS = 50

/** Sends requests without retries until the signal aborts. Returns the responses, without those that repeat the previous one. */
async function watchResponses(port: number, signal: AbortSignal): Promise<string[]> {
  const responses: string[] = []
  while (!signal.aborted) {
    const response = await fetch(`http://127.0.0.1:${port}/`)
      .then(async (one) => `${one.status}: ${(await one.text()).trim()}`)
      .catch((error: Error) => `${error}: ${error.cause}`)
    if (response !== responses.at(-1)) responses.push(response)
    await delay(PAUSE_MS)
  }
  return responses
}

describe(PAGE, function () {
  this.timeout(900_000)
  let reader: Reader
  before(async () => {
    reader = await Reader.begin(PAGE, { awaited: /^$/, ports: [] })
  })
  after(() => reader.close())

  it('its commands print what it shows, and every request gets the right response meanwhile', async () => {
    const ports = new Map<string, number>()
    for (const shown of ['8080', '9001', '9003']) ports.set(shown, await freePracticePort())
    // The last section has its own test, in test/examples/mail.
    const [page] = readPage(PAGE).split('## Classes on different hosts')
    const blocks = blocksOf(page!.replaceAll(/\d+/g, (number) => `${ports.get(number) ?? number}`))
    const change = blocks.findIndex(({ text }) => text.startsWith('$ upstart host set'))
    await reader.followBlocks(blocks.slice(0, change))

    const finished = new AbortController()
    const clients = [0, PORT_STEP].map((step) => watchResponses(ports.get('8080')! + step, finished.signal))
    await reader.followBlocks(blocks.slice(change)).finally(() => finished.abort())
    for (const client of clients) assert.deepEqual(await client, ['200: 2 euros', '200: 200 cents'])
  })
})
