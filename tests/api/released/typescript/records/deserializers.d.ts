export interface Deserializers<K = Buffer, V = Buffer> {
    readonly keyDeserializer?: ((key: Buffer) => K) | undefined;
    readonly valueDeserializer?: ((value: Buffer) => V) | undefined;
}
