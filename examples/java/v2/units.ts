/** Translates requests and responses between the two price formats. Both adapters use it. */
import type { HttpSimulation } from 'upstart-peer/http'

export interface Unit {
  pattern: RegExp
  /** The response to a price that does not match the pattern. */
  hint: string
  toCents(price: string): number
  fromCents(cents: number): string
}

export const EUROS: Unit = {
  pattern: /^\d{1,7}\.\d{2}$/,
  hint: 'the price must be in euros, such as 1.50',
  toCents: (price) => Number(price.replace('.', '')),
  fromCents: (cents) => (cents / 100).toFixed(2)
}

export const CENTS: Unit = {
  pattern: /^\d{1,9}$/,
  hint: 'the price must be in cents, such as 150',
  toCents: Number,
  fromCents: String
}

/** Serves a client that uses the unit `client` from a program that uses the unit `program`. */
export async function translate(
  adapter: HttpSimulation,
  request: Request,
  client: Unit,
  program: Unit
): Promise<Response> {
  if (!new URL(request.url).pathname.startsWith('/prices/')) return await adapter.next(request)
  let translated = request
  if (request.method === 'PUT') {
    const price = await request.text()
    if (!client.pattern.test(price)) return new Response(client.hint, { status: 400 })
    translated = new Request(request.url, { method: 'PUT', body: program.fromCents(client.toCents(price)) })
  }
  const response = await adapter.next(translated)
  if (response.status !== 200 || request.method === 'HEAD') return response
  // The prices are plain text. For JSON, `nextJson` takes care of the status and the headers.
  return new Response(client.fromCents(program.toCents(await response.text())), response)
}
