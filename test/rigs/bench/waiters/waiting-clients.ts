/**
 * A worker whose clients wait for news through a gateway, and call again as soon as they get an empty response. It exits when
 * each client has got its news, and fails if a call fails.
 */
import { Agent, type IncomingMessage, request } from 'node:http'
import { text } from 'node:stream/consumers'
import { workerData } from 'node:worker_threads'

const { port, prefixes } = workerData as { port: number; prefixes: string[] }
const agent = new Agent({ keepAlive: true, maxFreeSockets: prefixes.length })
const headers = { 'upstart-deadline': '300000' }

async function askForNews(prefix: string): Promise<string | null> {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    request({ host: '127.0.0.1', port, method: 'POST', path: '/call/Box/news', headers, agent }, resolve)
      .once('error', reject)
      .end(JSON.stringify([prefix]))
  })
  const body = await text(response)
  if (response.statusCode !== 200) throw new Error(`a waiting client got ${response.statusCode}: ${body}`)
  return JSON.parse(body) as string | null
}

async function awaitNews(prefix: string): Promise<void> {
  let news: string | null = null
  while (news === null) news = await askForNews(prefix)
}

await Promise.all(prefixes.map(awaitNews))
agent.destroy()
