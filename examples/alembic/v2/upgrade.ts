import { defineUpgrade } from 'upstart-peer'

const start = 'mkdir -p data && python3 -m alembic upgrade head && exec python3 server.py'

export default defineUpgrade({
  version: 2,
  description: 'rename the column text to body',
  classes: {
    Notes: {
      transform: { command: ['sh', './migrate.sh', 'upgrade', 'head'], files: ['./service'] },
      undo: { command: ['sh', './migrate.sh', 'downgrade', 'r1'], files: ['./service'] },
      past: 'subtype',
      object: { command: ['sh', '-c', start], directory: './service', listen: 'port', http: true }
    }
  }
})
