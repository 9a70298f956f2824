/** vendor/ defines it. */
declare const Redoc: { init(url: string, options: object, holder: Element | null): void };
