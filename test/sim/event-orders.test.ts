import { testOrders } from './event-orders.ts'

describe('simulated peers, in every order of events', () => testOrders('quick'))

describe('simulated peers, in every order of events @long', () => testOrders('long'))
