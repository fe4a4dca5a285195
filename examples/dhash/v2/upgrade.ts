import { custom, defineUpgrade, guard } from 'upstart-peer'

export default defineUpgrade({
  version: 2,
  description: 'blocks are bytes',
  classes: {
    DHash: {
      object: './dhash.ts',
      transform: './transform.ts',
      past: './past.ts',
      future: './future.ts',
      schedule: { when: custom('../apart.ts'), constraints: [guard({ failedAbove: 0, unhealthyAbove: 0 })] }
    }
  }
})
