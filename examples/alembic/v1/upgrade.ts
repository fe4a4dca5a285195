import { defineUpgrade } from 'upstart-peer'

const start = 'mkdir -p data && python3 -m alembic upgrade head && exec python3 server.py'

export default defineUpgrade({
  version: 1,
  description: 'notes in SQLite',
  classes: {
    Notes: {
      object: { command: ['sh', '-c', start], directory: './service', listen: 'port', http: true }
    }
  }
})
