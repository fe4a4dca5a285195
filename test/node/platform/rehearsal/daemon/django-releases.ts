/** What is expected of the shop's releases from a service file. All of it was listed before any release was tried. */
import { type Change, MISTAKES, RELEASES } from './django-changes.ts'

export interface Release extends Change {
  /** The ids of the findings that halt the release, without the service's name and without a hash. @default none */
  halts?: string[]
  /** The changed route that `deploy` reports. @default none */
  reports?: string
}

const NOTE = 'models.CharField(max_length=80, blank=True, null=True)'
const GIFT = 'models.BooleanField(default=False)'

/** Ten releases, of which each builds on the one before. */
export const EVERYDAY: Record<string, Release> = {
  'a field in the API': RELEASES['a field in the API']!,
  'an optional column with a form field': {
    edits: [
      ['models.py', '    paid =', `    note = ${NOTE}\n    paid =`],
      ['views.py', '"quantity", "address"]', '"quantity", "note", "address"]']
    ],
    migration: `migrations.AddField("order", "note", ${NOTE})`
  },
  'a model with its admin pages': RELEASES['a model with its admin pages']!,
  'another wording of a page': {
    edits: [['templates/order.html', '"paid,not paid"', '"settled,open"']],
    reports: 'GET /orders/*/'
  },
  'an index': {
    edits: [['models.py', 'max_length=200', 'max_length=200, db_index=True']],
    migration: 'migrations.AlterField("order", "address", models.CharField(max_length=200, db_index=True))'
  },
  'cards instead of a table': RELEASES['cards instead of a table']!,
  'a required column, which the old code does not fill': {
    edits: [['models.py', '    paid =', `    gift = ${GIFT}\n    paid =`]],
    migration: `migrations.AddField("order", "gift", ${GIFT})`,
    halts: ['no-rollback']
  },
  'a new frame': RELEASES['a new frame with styles, a script and another footer']!,
  'the removal of a column with its data': {
    edits: [
      ['models.py', '    stock = models.IntegerField()\n', ''],
      ['views.py', '"price", "stock")', '"price")']
    ],
    migration: 'migrations.RemoveField("product", "stock")',
    halts: ['changed:table:shop_product:stock', 'no-rollback', 'response:GET:/api/products']
  },
  'a tax in the export': {
    edits: [['views.py', '"total": one.total()', '"total": one.total() * 119 / 100']],
    reports: 'GET /orders.csv'
  }
}

export interface Mistake extends Change {
  name: string
  /** Matches the one finding that shows this mistake. */
  finding: RegExp
}

const mistake = (name: string, finding: RegExp): Mistake => ({ ...MISTAKES[name]!, name, finding })

/**
 * The ten mistakes. Those of one group affect different tables and routes, so one rehearsal gives each a finding of its own.
 */
export const MISTAKE_GROUPS: { halts: boolean; mistakes: Mistake[] }[] = [
  {
    halts: true,
    mistakes: [
      mistake('a migration deletes the unpaid orders', /^table shop_order: .* went missing/),
      mistake('a migration rounds the prices', /^table shop_product: .* changed .*price/),
      mistake('a renamed field is dropped and added again', /^table shop_product: .* changed .*stock/)
    ]
  },
  {
    halts: true,
    mistakes: [
      mistake('a new field has no migration', /^GET \/orders.csv: .* failed/),
      mistake('a form loses its CSRF token', /^GET \/orders\/new\/: .* lost a field/)
    ]
  },
  {
    halts: false,
    mistakes: [
      mistake('a template has a misspelled variable', /^GET \/orders\/\*\/: .* different response/),
      mistake('the edit form loses the address', /^GET \/orders\/\*\/edit\/: .* different response.*address/),
      mistake('the export ignores the quantity', /^GET \/orders.csv: .* different response.*total/),
      mistake('the API loses the link to the next page', /^GET \/api\/products: .* different response.*link/),
      mistake('a form redirects to the wrong order', /^POST \/orders\/new\/: .* different response.*location/)
    ]
  }
]
