import { Consumer } from '../consumer/consumer.js';
export interface MonitoringServer extends Disposable {
    readonly address: string;
    close(): void;
}
export declare function serveMonitoring(consumers: Consumer<unknown, unknown> | Iterable<Consumer<unknown, unknown>>, address: string): MonitoringServer;
