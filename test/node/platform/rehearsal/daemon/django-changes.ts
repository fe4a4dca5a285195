/** Ten everyday releases and ten mistakes for the shop in `test/fixtures/django`. All were listed before any was tried. */

export interface Change {
  /** Replacements in the files of the shop. */
  edits?: [file: string, from: string, to: string][]
  /** The operations of a Django migration. */
  migration?: string
}

const NOTE = 'models.CharField(max_length=80, blank=True, default="")'
const sql = (statement: string): string => `migrations.RunSQL("${statement}", migrations.RunSQL.noop)`

export const RELEASES: Record<string, Change> = {
  'a field in the API': { edits: [['views.py', '"name", "price")', '"name", "price", "stock")']] },
  'a database column with a form field': {
    edits: [
      ['models.py', '    paid =', `    note = ${NOTE}\n    paid =`],
      ['views.py', '"address"]', '"note", "address"]']
    ],
    migration: `migrations.AddField("order", "note", ${NOTE})`
  },
  'a column in a page': {
    edits: [
      ['templates/products.html', '<th>Price', '<th>Stock</th><th>Price'],
      ['templates/products.html', '</td><td>', '</td><td>{{ one.stock }}</td><td>']
    ]
  },
  'a column, a filter and a search in the admin site': {
    edits: [['admin.py', '"price"]', '"price", "stock"], list_filter=["stock"], search_fields=["name"]']]
  },
  'a column in the export': { edits: [['views.py', '"total":', '"address": one.address, "total":']] },
  'a page with a link to it': {
    edits: [
      [
        'views.py',
        'path("", products),',
        'path("", products), path("help/", lambda request: render(request, "base.html")),'
      ],
      ['templates/base.html', '</nav>', ' | <a href="/help/">Help</a></nav>']
    ]
  },
  'a model with its admin pages': {
    edits: [
      ['models.py', 'class Order', `class Coupon(models.Model):\n    code = ${NOTE}\n\n\nclass Order`],
      ['admin.py', 'admin.site', 'admin.site.register(models.Coupon)\nadmin.site']
    ],
    migration: `migrations.CreateModel("Coupon", [("id", models.AutoField(primary_key=True)), ("code", ${NOTE})])`
  },
  'cards instead of a table': {
    edits: [
      ['templates/products.html', '<table><tr><th>Name</th><th>Price</th></tr>', '<div class="cards">'],
      [
        'templates/products.html',
        '<tr><td>{{ one.name }}</td><td>{{ one.price }} EUR</td></tr>',
        '<article><h2>{{ one.name }}</h2><b>{{ one.price }}</b> EUR</article>'
      ],
      ['templates/products.html', '</table>', '</div>']
    ]
  },
  'a new frame with styles, a script and another footer': {
    edits: [
      [
        'templates/base.html',
        '</head>',
        '<style>main { margin: auto }</style><script src="/static/shop.js"></script></head>'
      ],
      ['templates/base.html', '<main>', '<header><h2>Welcome</h2></header><div class="frame"><main>'],
      ['templates/base.html', '<footer>Tea shop, release 1', '</div><footer>Release 2 of the tea shop']
    ]
  },
  'another layout of the form and the order, with links': {
    edits: [
      ['templates/edit.html', '{{ form.as_p }}', '<table>{{ form.as_table }}</table>'],
      ['templates/order.html', '{{ order.product }}', '<a href="/">{{ order.product }}</a>'],
      [
        'templates/order.html',
        '<p>Total: {{ order.total }} EUR</p>',
        '<dl><dt>Total</dt><dd>{{ order.total }} EUR</dd></dl><a href="edit/">Edit</a>'
      ]
    ]
  }
}

export const MISTAKES: Record<string, Change> = {
  'a migration deletes the unpaid orders': { migration: sql('DELETE FROM shop_order WHERE NOT paid') },
  'a migration rounds the prices': { migration: sql('UPDATE shop_product SET price = round(price)') },
  'a renamed field is dropped and added again': {
    edits: [['models.py', 'stock =', 'available =']],
    migration:
      'migrations.AlterField("product", "stock", models.IntegerField(default=0)), migrations.RemoveField("product", "stock"), migrations.AddField("product", "available", models.IntegerField(default=0))'
  },
  'a new field has no migration': { edits: [['models.py', '    paid =', `    note = ${NOTE}\n    paid =`]] },
  'a template has a misspelled variable': { edits: [['templates/order.html', 'order.total', 'order.totl']] },
  'the edit form loses the address': { edits: [['views.py', 'or None,', 'or None, initial={"address": ""},']] },
  'a form loses its CSRF token': { edits: [['templates/edit.html', '{% csrf_token %}', '']] },
  'the export ignores the quantity': { edits: [['views.py', 'one.total()', 'one.product.price']] },
  'the API loses the link to the next page': { edits: [['views.py', '["Link"]', '["Links"]']] },
  'a form redirects to the wrong order': { edits: [['views.py', 'form.save().id', 'form.save().product_id']] }
}
