/** The source files of a class whose second version has a new form, written as an author would write them. */

const body = `
  readonly context: ObjectContext
  constructor(context: ObjectContext) {
    this.context = context
  }
  get(key: string): any {
    return this.context.state.get(key) ?? null
  }
  all(): any {
    return [...this.context.state.entries()]
  }
  put(key: string, value: any): void {
    this.context.state.put(key, value)
  }
  remove(key: string): void {
    this.context.state.delete(key)
  }
  async replace(key: string, value: any, throws = false): Promise<any> {
    const found = this.get(key)
    this.remove(key)
    await null
    this.put(key, value)
    if (throws) throw new Error('told to')
    return found
  }
  static methods = { get: 'observer', all: 'observer', put: 'mutator', remove: 'mutator', replace: 'mutator' } as const
}
`

export const upgradeFile = (version: number, more = ''): string => `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'orders', ${more}
  classes: { BoxOffice: { object: './box-office.ts' } } })
`

export const EUROS: Record<string, string> = {
  'upgrade.ts': upgradeFile(1),
  'box-office.ts': `import type { ObjectContext } from 'upstart-peer'
export default class BoxOffice {${body}`
}

/** An upgrade that replaces version 2 with the same form, and has an upgrade path from version 1. */
export const CORRECTED: Record<string, string> = {
  'upgrade.ts': `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 3, description: 'orders, corrected', replaces: [2],
  classes: { BoxOffice: { object: './box-office.ts', ways: { 1: './from-1.ts' } } } })
`,
  'box-office.ts': `import { nextForm } from 'upstart-peer/forms'
import Former from '../v2/box-office.ts'
export default class BoxOffice extends Former {
  static override form = nextForm(Former)
}
`,
  'from-1.ts': `import type { TransformContext } from 'upstart-peer'
import { transformOf } from 'upstart-peer/forms'
import Replaced from '../v2/box-office.ts'
export default function fromVersion1(context: TransformContext) {
  const future = context.skipped.find(({ version }) => version === 2)?.future ?? null
  return transformOf(Replaced)({ ...context, to: 2, future, skipped: [] })
}
`
}

export const CENTS: Record<string, string> = {
  'upgrade.ts': upgradeFile(2),
  'box-office.ts': `import type { ObjectContext } from 'upstart-peer'
import { nextForm } from 'upstart-peer/forms'
import Former from '../v1/box-office.ts'
export default class BoxOffice {
  static form = nextForm(Former, {
    'order/': {
      from: (order, last) => ({ ...order, price: Math.round(order.price * 100), zone: last?.zone ?? 'hall' }),
      to: ({ zone: _, ...order }) => ({ ...order, price: order.price / 100 }),
      examples: { older: [{ price: 1.5 }], newer: [{ price: 5, zone: 'box' }] }
    },
    'total/': {
      was: 'revenue/',
      from: (euros) => Math.round(euros * 100),
      to: (cents) => cents / 100,
      examples: { older: [0, 19.99] }
    }
  })
${body}`
}
