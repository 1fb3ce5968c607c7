import type { ConsumerSettings } from '../generated/settings.js';
export interface LoadSettingsOptions extends Omit<ConsumerSettings, "brokers"> {
    readonly brokers?: ConsumerSettings["brokers"] | undefined;
    readonly file?: string | URL | undefined;
    readonly table?: string | undefined;
    readonly environment?: Readonly<Record<string, string | undefined>> | undefined;
}
export declare function loadSettings(options?: LoadSettingsOptions): ConsumerSettings;
