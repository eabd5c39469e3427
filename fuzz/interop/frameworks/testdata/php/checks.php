<?php
// What the applications share. Each prints "ok STEP" or "FAIL STEP: REASON", and exits with 0 if no step has failed.

declare(strict_types=1);

final class Checks
{
    public const WAIT = 20; // seconds

    private static bool $failed = false;

    public static function step(string $name, callable $run): void
    {
        try {
            $run();
            echo "ok $name\n";
        } catch (Throwable $e) {
            self::$failed = true;
            echo "FAIL $name: {$e->getMessage()}\n";
        }
    }

    public static function end(): never
    {
        exit(self::$failed ? 1 : 0);
    }
}
