<?php

declare(strict_types=1);

// The recorder looks for this call in the files that are loaded.
header_register_callback(static fn () => header('X-Own: 1'));
