/** The shop of `test/fixtures/django` as a repository, and its clients. It needs Debian's `python3-django` and `python3-gunicorn`. */
import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { appendFile, cp, rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { installApplication } from './first-release.ts'
import type { Site } from './site.ts'

const PYTHON = '/usr/bin/python3'
const FIXTURES = join(import.meta.dirname, '../../../../fixtures')
const PAGES = [
  '/',
  '/orders/2/',
  '/orders/5/edit/',
  '/orders/new/',
  '/orders.csv',
  '/api/products',
  '/admin/shop/order/3/change/'
]
const TOKEN = 'a1'.repeat(32)
const ADDRESSES =
  'path("addresses", lambda request: JsonResponse([one.address for one in Order.objects.all()], safe=False))'

/** A client of one host. It fails at the first failed request, and remembers the orders that were acknowledged. */
export class Customer {
  readonly #port: number
  readonly #acknowledged: string[] = []
  #cookie = `csrftoken=${TOKEN}`

  constructor(port: number) {
    this.#port = port
  }

  async #send(path: string, status: number, form?: Record<string, string>): Promise<Response> {
    const post = form && { method: 'POST', body: new URLSearchParams({ csrfmiddlewaretoken: TOKEN, ...form }) }
    const init = { headers: { cookie: this.#cookie }, redirect: 'manual', ...post } as const
    const response = await fetch(`http://127.0.0.1:${this.#port}${path}`, init)
    assert.equal(response.status, status, `${path}: ${await response.clone().text()}`)
    return response
  }

  async logIn(): Promise<void> {
    const { headers } = await this.#send('/admin/login/', 302, { username: 'admin', password: 'admin' })
    this.#cookie += `; ${
      headers
        .getSetCookie()
        .find((one) => one.startsWith('sessionid='))!
        .split(';')[0]
    }`
  }

  async readAll(): Promise<void> {
    for (const path of PAGES) await this.#send(path, 200)
  }

  async order(step: number): Promise<void> {
    const address = `${step} High Street`
    await this.#send('/orders/new/', 302, { product: `${1 + (step % 10)}`, quantity: '3', address })
    this.#acknowledged.push(address)
    await this.#send(PAGES[step % 3]!, 200)
  }

  async audit(): Promise<void> {
    const stored = new Set((await (await this.#send('/addresses', 200)).json()) as string[])
    assert.notEqual(this.#acknowledged.length, 0)
    assert.deepEqual(
      this.#acknowledged.filter((one) => !stored.has(one)),
      []
    )
  }
}

export const canRunShop = async (): Promise<boolean> =>
  spawnSync(PYTHON, ['-c', 'import django, gunicorn']).status === 0 && (await trySandbox()).bwrap !== null

/** Writes the repository `shop`, and installs it. Returns a client for each host, which has read every page. */
export async function openShop(site: Site): Promise<Customer[]> {
  await cp(join(FIXTURES, 'django-repository'), site.at('shop'), { recursive: true })
  for (const path of ['settings.py', 'shop'])
    await cp(join(FIXTURES, 'django/service', path), site.at('shop', path), { recursive: true })
  await appendFile(site.at('shop/settings.py'), 'WSGI_APPLICATION = "wsgi.application"\n')
  await site.edit('shop/shop/views.py', 'path("admin/"', `${ADDRESSES},\n    path("admin/"`)
  await writeFile(site.at('shop/.gitignore'), 'shop.db\n')
  execFileSync(PYTHON, ['-B', 'manage.py', 'makemigrations', 'shop'], { cwd: site.at('shop') })
  await rename(site.at('shop/sample.py'), site.at('shop/shop/migrations/0002_sample.py'))
  const customers = (await installApplication(site, 'shop', 'Shop')).map((port) => new Customer(port))
  for (const customer of customers) await customer.logIn().then(() => customer.readAll())
  return customers
}
