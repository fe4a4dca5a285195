import { defineUpgrade } from 'upstart-peer'

export default defineUpgrade({
  version: 2,
  description: 'prices in cents',
  classes: {
    Prices: {
      object: { command: ['java', '-Xmx128m', './Prices.java'], http: true, listen: 'port' },
      transform: { command: ['java', '-Xmx128m', './Migrate.java', 'up'] },
      undo: { command: ['java', '-Xmx128m', './Migrate.java', 'down'] },
      future: './future-prices.ts',
      past: './past-prices.ts'
    }
  }
})
