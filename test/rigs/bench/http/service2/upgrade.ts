import { defineUpgrade, immediately } from '../../../../../src/index.ts'

export default defineUpgrade({
  version: 2,
  description: 'the same service, with a simulation object for its earlier version',
  classes: {
    Service: {
      object: { command: ['node', './server.ts'], listen: 'port', http: true },
      past: './past-service.ts',
      schedule: { when: immediately(), constraints: [] }
    }
  }
})
