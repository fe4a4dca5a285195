/** A Django application goes from its repository to two real peers. */
import { canRunShop, openShop } from './django-shop.ts'
import { Site } from './site.ts'

describe('a Django application', function () {
  this.timeout(600_000)
  let site: Site | undefined
  after(async () => {
    delete process.env['UPSTART_SETTLE']
    await site?.close()
  })

  it('serves its pages and takes an order after four steps, with a file that nobody has edited', async function () {
    if (!(await canRunShop())) return this.skip() // lacks: bubblewrap, python3-django or python3-gunicorn
    Object.assign(process.env, { UPSTART_SETTLE: '1s' })
    site = await Site.create()
    for (const customer of await openShop(site)) await customer.order(0).then(() => customer.audit())
  })
})
