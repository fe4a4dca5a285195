import { defineUpgrade } from '../../../../../src/index.ts'

export default defineUpgrade({
  version: 1,
  description: 'an HTTP service and a class',
  classes: {
    Service: { object: { command: ['node', './server.ts'], listen: 'port', http: true } },
    Echo: { object: './echo.ts' }
  }
})
