import { testOrders } from './event-orders.ts'

describe('simulated peers, in every order of events', () => testOrders('search'))
