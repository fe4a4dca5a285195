import { defineUpgrade } from 'upstart-peer'
import { server } from '../recipe.ts'

export default defineUpgrade({ version: 1, description: 'etcd 3.3', classes: { Etcd: { server } } })
