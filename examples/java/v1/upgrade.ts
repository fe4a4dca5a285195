import { defineUpgrade } from 'upstart-peer'

export default defineUpgrade({
  version: 1,
  description: 'a price list in euros, in Java',
  classes: { Prices: { object: { command: ['java', '-Xmx128m', './Prices.java'], http: true, listen: 'port' } } }
})
